package history

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"warren/internal/wallclock"
	"warren/management/diagnosis"
	"warren/management/timeline"
)

const (
	// classBytes bounds the memory of each class of events; see timeline.Event.Class.
	classBytes = 1 << 20
	// eventBytes and phraseBytes are the memory of an event and of a finding's values, without texts.
	eventBytes  = 450
	phraseBytes = 500
	// seriesGap is the longest pause within a series of occurrences that share an event. A series ends after
	// seriesLength, so that the counts of a lasting loss have times.
	seriesGap    = time.Minute
	seriesLength = time.Hour
)

// eventSet holds the latest revision of each event, within a memory limit. It is not safe for concurrent use.
type eventSet struct {
	nodeID, node string
	clock        wallclock.Clock
	nowMs        func() int64 // Recorder.nowMs
	byID         map[uint64]storedEvent
	own          map[timeline.Series]uint64 // the ID of the latest event that this process has begun
	bytes        map[string]int             // by class
	sequence     uint64                     // counts the changes of the set
}

type storedEvent struct {
	*timeline.Event
	sequence uint64
}

func newEventSet(nodeID, node string, clock wallclock.Clock, nowMs func() int64) eventSet {
	return eventSet{
		nodeID: nodeID,
		node:   node,
		clock:  clock,
		nowMs:  nowMs,
		byID:   map[uint64]storedEvent{},
		own:    map[timeline.Series]uint64{},
		bytes:  map[string]int{},
	}
}

func sizeOf(e *timeline.Event) int {
	n := eventBytes + len(e.VHost) + len(e.Object) + len(e.Detail) + len(e.User) + len(e.Address) + len(e.Node) + len(e.Action)
	if e.Kind == timeline.ClientError { // its key in eventSet.own
		n += len(e.Detail)
	}
	n += len(e.Verdict.Key)
	if e.Phrase != nil {
		n += phraseBytes + 3*len(e.Phrase.Text)
	}
	return n
}

func (s *eventSet) isExpired(e *timeline.Event) bool {
	return e.State != timeline.Ongoing && e.EndMs < retainedSinceMs(s.clock)
}

// merge stores an event, unless the set has that revision or a later one.
func (s *eventSet) merge(e *timeline.Event) {
	old, exists := s.byID[e.ID]
	if !exists || old.Revision < e.Revision {
		s.store(e)
	}
}

func (s *eventSet) store(e *timeline.Event) {
	if old, exists := s.byID[e.ID]; exists {
		s.bytes[old.Class()] -= sizeOf(old.Event)
	}
	s.sequence++
	s.byID[e.ID] = storedEvent{e, s.sequence}
	s.bytes[e.Class()] += sizeOf(e)
	if s.isExpired(e) {
		s.remove(e)
	}
	if s.bytes[e.Class()] > classBytes {
		s.shrink(e.Class())
	}
}

func (s *eventSet) remove(e *timeline.Event) {
	s.bytes[e.Class()] -= sizeOf(e)
	delete(s.byID, e.ID)
	if s.own[e.Series()] == e.ID {
		delete(s.own, e.Series())
	}
}

// add stores a new observation of this node.
func (s *eventSet) add(e timeline.Event) {
	e.ID, e.NodeID, e.Node = rand.Uint64(), s.nodeID, s.node
	e.EndMs = max(e.EndMs, e.BeginMs)
	e.State = cmp.Or(e.State, timeline.Ended)
	e.Level = cmp.Or(e.Level, diagnosis.Notice)
	s.own[e.Series()] = e.ID
	s.merge(&e)
}

// latest returns this process's latest event about a subject, or nil.
func (s *eventSet) latest(subject timeline.Subject) *timeline.Event {
	return s.byID[s.own[timeline.Series{Subject: subject}]].Event
}

// revise replaces an event of this node with a changed copy.
func (s *eventSet) revise(old *timeline.Event, change func(*timeline.Event)) {
	e := *old
	e.Revision++
	change(&e)
	s.merge(&e)
}

// seriesOf returns the event that e continues, or nil.
func (s *eventSet) seriesOf(e *timeline.Event) *timeline.Event {
	old := s.latest(e.Subject)
	if old == nil || old.VHostVersion != e.VHostVersion || e.BeginMs < old.BeginMs {
		return nil
	}
	if e.BeginMs-old.EndMs > seriesGap.Milliseconds() || e.BeginMs-old.BeginMs > seriesLength.Milliseconds() {
		return nil
	}
	return old
}

// addToSeries adds the counts of e to the event that it continues, or else stores it.
func (s *eventSet) addToSeries(e timeline.Event) {
	old := s.seriesOf(&e)
	if old == nil {
		s.add(e)
		return
	}
	s.revise(old, func(x *timeline.Event) {
		x.EndMs = max(x.EndMs, e.EndMs)
		x.Escalate(&e.Facts)
		if !x.Verdict.IsHarmful {
			x.Verdict = e.Verdict
		}
		x.Count += e.Count
		x.Unrecorded += e.Unrecorded
	})
}

// begin stores e as ongoing, unless its subject is. An incident replaces the level and the text of an ongoing notice.
func (s *eventSet) begin(e timeline.Event) {
	old := s.latest(e.Subject)
	if old == nil || old.State != timeline.Ongoing {
		e.State, e.EndMs = timeline.Ongoing, s.nowMs()
		s.add(e)
	} else if old.Level == diagnosis.Notice && e.Level != diagnosis.Notice {
		s.revise(old, func(x *timeline.Event) {
			x.Escalate(&e.Facts)
			x.Phrase, x.Private = e.Phrase, e.Private
		})
	}
}

// end ends the ongoing event about a subject, if there is one.
func (s *eventSet) end(subject timeline.Subject, state timeline.State, atMs int64) {
	old := s.latest(subject)
	if old != nil && old.State == timeline.Ongoing {
		s.revise(old, func(e *timeline.Event) { e.State, e.EndMs = state, max(e.BeginMs, atMs) })
	}
}

// ongoing returns this node's events that have not ended.
func (s *eventSet) ongoing() (events []*timeline.Event) {
	for _, x := range s.byID {
		if x.State == timeline.Ongoing && x.NodeID == s.nodeID {
			events = append(events, x.Event)
		}
	}
	return events
}

// abandonOngoing records that this node has stopped watching its ongoing events. atMs is 0 if the time is unknown.
func (s *eventSet) abandonOngoing(atMs int64) {
	for _, old := range s.ongoing() {
		s.abandon(old, atMs)
	}
}

func (s *eventSet) abandon(old *timeline.Event, atMs int64) {
	s.revise(old, func(e *timeline.Event) { e.State, e.EndMs = timeline.EndUnknown, max(e.EndMs, atMs) })
}

// changedSince returns the events that have changed after a sequence number, in that order.
func (s *eventSet) changedSince(sequence uint64) []storedEvent {
	if sequence == s.sequence {
		return nil
	}
	return s.selectInOrder(func(x storedEvent) bool { return x.sequence > sequence })
}

// selectInOrder returns events in the order of their last change.
func (s *eventSet) selectInOrder(selects func(storedEvent) bool) (events []storedEvent) {
	for _, x := range s.byID {
		if selects(x) {
			events = append(events, x)
		}
	}
	slices.SortFunc(events, func(a, b storedEvent) int { return cmp.Compare(a.sequence, b.sequence) })
	return events
}

// noteOmitted records that events of a kind, or records, are missing from a period.
func (s *eventSet) noteOmitted(what string, beginMs, endMs int64) {
	subject := timeline.Subject{Kind: timeline.Omitted, Reason: what}
	old := s.latest(subject)
	if old == nil {
		s.add(timeline.Event{Facts: timeline.Facts{Subject: subject, BeginMs: beginMs, EndMs: endMs}})
	} else if beginMs < old.BeginMs || endMs > old.EndMs {
		s.revise(old, func(e *timeline.Event) { e.BeginMs, e.EndMs = min(e.BeginMs, beginMs), max(e.EndMs, endMs) })
	}
}

// shrink frees a quarter of a class. A flood is one subject that recurs, or many subjects with one reason at one time.
// The events with the most successors of either sort go first, so a flood displaces itself.
func (s *eventSet) shrink(class string) {
	var events []*timeline.Event
	for _, x := range s.byID {
		if s.isExpired(x.Event) {
			s.remove(x.Event)
		} else if x.Class() == class {
			events = append(events, x.Event)
		}
	}
	slices.SortFunc(events, func(a, b *timeline.Event) int { return cmp.Or(cmp.Compare(b.EndMs, a.EndMs), cmp.Compare(a.ID, b.ID)) })

	successors := countSuccessors(events)

	// The errors that precede a flood by the same client are as rare as any, so they are also counted from the other end.
	if len(events) > 0 && events[0].Kind == timeline.ClientError {
		oldestFirst := slices.Clone(events)
		slices.Reverse(oldestFirst)
		for id, predecessors := range countSuccessors(oldestFirst) {
			successors[id] = min(successors[id], predecessors)
		}

		// The client with the most events gives way first, however varied its errors are.
		byClient := map[string]int{}
		for _, e := range events {
			byClient[e.Client()]++
		}
		for _, e := range events {
			successors[e.ID] += byClient[e.Client()]
		}
	}

	slices.SortStableFunc(events, func(a, b *timeline.Event) int { return successors[a.ID] - successors[b.ID] })
	for i := len(events) - 1; s.bytes[class] > classBytes/4*3; i-- {
		e := events[i]
		s.remove(e)
		if e.Kind != timeline.Omitted && e.Kind != lostBinding {
			s.noteOmitted(string(e.Kind), e.BeginMs, e.EndMs)
		}
	}
}

// countSuccessors returns, by ID, how many similar events come before each in a list.
func countSuccessors(events []*timeline.Event) map[uint64]int {
	type burst struct {
		errorOrigin
		vhost      string
		isRepeated bool
		minute     int64
	}
	bySubject, byBurst, successors := map[timeline.Series]int{}, map[burst]int{}, map[uint64]int{}
	busyMinutes := map[burst]int{} // by hour, for a steady trickle of new names

	for _, e := range events {
		b := burst{errorOrigin: errorOrigin{reason: e.Reason}, vhost: e.VHost, minute: e.BeginMs / time.Minute.Milliseconds()}
		if e.Kind == timeline.ClientError { // a client can invent vhosts too
			b.errorOrigin, b.vhost, b.isRepeated = originOf(e), "", e.Count > 1
		}
		hour, series := b, e.Series()
		hour.minute -= b.minute % 60

		if byBurst[b] == 0 {
			busyMinutes[hour]++
		}
		if e.State != timeline.Ongoing { // those go last, or peers would never learn of their end
			successors[e.ID] = bySubject[series] + byBurst[b] + busyMinutes[hour]
		}
		bySubject[series]++
		byBurst[b]++
	}
	return successors
}

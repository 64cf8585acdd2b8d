package shard

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/queue"
	"warren/mq"
)

// A handover that a full queue refuses waits at its source (handover/full.go), and the source's group joins the
// queue's line. The leader keeps free places for the line, and offers them to the group that has waited longest.
// Publishers get their share (publishershare.go), and the places that the line does not need.
//
// After a refusal, the queue refuses the group's later handovers too, until it has offered places. A line is not
// replicated: the sources repeat their Waits to each new leader.

// lines holds the lines of the leader's queues. A line may precede its queue's arrival in the View.
type lines struct {
	featureBase
	byQueue      map[mq.QueueID]*line
	timerRunning bool
}

// line holds those who wait for the places of one queue. It lasts while publishers are refused, so that a series
// of short waits, such as those of transactions, cannot starve them.
type line struct {
	entries    []*lineEntry
	publishers publisherShare
	shared     bool // publishers have had places, or places were kept for them, since the line was last empty
}

// lineEntry is one source group in a line.
type lineEntry struct {
	peer.Wait                   // its Round is 0 once it has got places
	node              mq.NodeID // the group's leader
	renewedAt         time.Time
	offered, admitted int64 // the unused and the used places of the latest offer
	// inherited is the number of places for which Since stays as the group's previous leader reported it. A new
	// leader does not know how long its messages have waited.
	inherited int64
}

// Wait handles a peer.FrameWait.
func (s *Replica) Wait(from mq.NodeID, w peer.Wait) {
	s.withActiveLeader(func(l *leader) { l.lengths.lines.update(from, w) })
}

// Places handles a peer.FramePlaces.
func (s *Replica) Places(places peer.Places) {
	s.withTerm(places.Term, func(l *leader) { l.sender.UsePlaces(places) })
}

func (ls *lines) forget(q *leaderQueue) { delete(ls.byQueue, q.id) }

func (ls *lines) update(from mq.NodeID, w peer.Wait) {
	e := ls.ensureEntry(w.Queue, w.Source)
	if w.Term < e.Term {
		return
	}
	if w.Term > e.Term && e.Term != 0 {
		e.inherited = min(e.Messages, peer.PlacesMax)
	}
	if e.inherited > 0 {
		w.Since = e.Since
	}
	if w.Term > e.Term || w.Round != 0 { // a repeated request is answered again, because the answer may have been lost
		e.offered, e.admitted = 0, 0
	}
	leaves := w.Messages == 0
	w.Messages = max(0, w.Messages-e.admitted)
	e.Wait, e.node, e.renewedAt = w, from, time.Now()
	ls.removeEntries(w.Queue, func(x *lineEntry) bool { return x == e && leaves })
	if ls.offerPlaces(w.Queue) && e.Round != 0 {
		ls.answer(e, 0)
	}
}

func (ls *lines) answer(e *lineEntry, places int64) {
	ls.lane.Send(e.node, e.Answer(places, ls.state.Queue(e.Queue).ReceivedUpTo(e.Source), ls.byQueue[e.Queue].shared))
}

func (ls *lines) findEntry(id mq.QueueID, source uint64) *lineEntry {
	if ls.byQueue[id] == nil {
		return nil
	}
	for _, e := range ls.byQueue[id].entries {
		if e.Source == source {
			return e
		}
	}
	return nil
}

func (ls *lines) ensureEntry(id mq.QueueID, source uint64) *lineEntry {
	e := ls.findEntry(id, source)
	if e == nil {
		e = &lineEntry{Wait: peer.Wait{Queue: id, Source: source, Since: time.Now()}, renewedAt: time.Now()}
		if ls.byQueue[id] == nil {
			ls.byQueue[id] = &line{}
		}
		ls.byQueue[id].entries = append(ls.byQueue[id].entries, e)
		ls.watchExpiry()
	}
	return e
}

func (ls *lines) removeEntries(id mq.QueueID, match func(*lineEntry) bool) {
	line := ls.byQueue[id]
	line.entries = slices.DeleteFunc(line.entries, match)
	if len(line.entries) > 0 {
		return
	}

	line.shared = false
	if !line.publishers.isWanted() {
		delete(ls.byQueue, id)
	}
}

// watchExpiry periodically removes the groups that have stopped repeating their Wait.
func (ls *lines) watchExpiry() {
	if ls.timerRunning || len(ls.byQueue) == 0 {
		return
	}
	ls.timerRunning = true
	ls.l.after(peer.WaitRenewInterval, func() {
		for id := range ls.byQueue {
			ls.removeEntries(id, func(e *lineEntry) bool { return time.Since(e.renewedAt) > peer.WaitTerm })
			ls.offerPlaces(id)
		}
		ls.timerRunning = false
		ls.watchExpiry()
	})
}

// offerPlaces divides a queue's free places among its line, and answers the requests that get some. It follows each
// dispatch of the queue. It reports whether the places ran out.
func (ls *lines) offerPlaces(id mq.QueueID) (full bool) {
	line := ls.byQueue[id]
	if line == nil || len(line.entries) == 0 {
		return false
	}
	free, known := ls.freePlaces(id)
	if !known {
		return false
	}
	slices.SortStableFunc(line.entries, func(a, b *lineEntry) int { return a.Since.Compare(b.Since) })
	line.reserveOffered(&free)
	line.reserveShare(&free)
	for _, e := range line.entries {
		wanted := max(0, min(e.Messages, peer.PlacesMax)-e.offered)
		count := free.reserveUpTo(wanted, free.limits.handoverBytes(e.FirstBytes))
		if count > 0 && e.Round != 0 {
			ls.answer(e, count)
			e.offered, e.Round = count, 0
		}
		if count < wanted {
			return true
		}
	}
	return false
}

func (line *line) reserveOffered(free *capacity) {
	for _, e := range line.entries {
		free.reserveUpTo(e.offered, free.limits.handoverBytes(e.FirstBytes))
	}
}

// hasKeptPlace reports whether one of the free places is kept for a publisher.
func (line *line) hasKeptPlace(free capacity, bodyBytes int64) bool {
	line.reserveOffered(&free)
	return line.publishers.kept > 0 && free.fits(bodyBytes)
}

// hasSparePlace reports whether the line does not need one of the free places.
func (line *line) hasSparePlace(free capacity, bodyBytes int64) bool {
	for _, e := range line.entries {
		wanted := min(e.Messages, peer.PlacesMax)
		if free.reserveUpTo(wanted, free.limits.handoverBytes(e.FirstBytes)) < wanted {
			return false
		}
	}
	return free.fits(bodyBytes)
}

// hasUnclaimedPlace reports whether one of the free places is neither kept for publishers nor needed by the line.
func (line *line) hasUnclaimedPlace(free capacity, bodyBytes int64) bool {
	free.reserveUpTo(line.publishers.kept, line.publishers.bodyBytes)
	return line.hasSparePlace(free, bodyBytes)
}

// freePlaces returns a queue's capacity, including what its line needs.
func (ls *lines) freePlaces(id mq.QueueID) (free capacity, known bool) {
	unlimited := capacity{limits: limitsOf(arguments.Rules{})}
	if ls.group.Streams() {
		return unlimited, true
	}
	q := ls.l.findQueue(id)
	if q == nil || q.awaitsSizes() || !ls.l.opened || ls.l.relocations.isInTransit(id) {
		return free, false
	}
	free = ls.l.lengths.capacityOf(q, false)
	if !q.rules.Refuse || free.buries {
		return unlimited, true
	}
	return free, true
}

// admit reserves a place for a message with the flag queue.WaitsInLine from a node, and reports whether it did.
func (ls *lines) admit(q *leaderQueue, r *capacity, from mq.NodeID, op *queue.Op) bool {
	id, bodyBytes := op.Identity(), r.limits.handoverBytes(op.BodyBytes())
	e := ls.findEntry(q.id, id.Source)
	admitted := false
	switch {
	case e == nil:
		admitted = (r.line == nil || r.line.hasUnclaimedPlace(*r, bodyBytes)) && r.reserveUpTo(1, bodyBytes) == 1
	case e.node == from && e.offered > 0:
		admitted = r.reserveUpTo(1, bodyBytes) == 1
	}
	if !admitted {
		ls.addRefused(q.id, id.Source, bodyBytes)
		r.line = ls.byQueue[q.id]
		return false
	}
	if e != nil {
		e.offered, e.admitted, e.Messages = e.offered-1, e.admitted+1, max(0, e.Messages-1)
		e.inherited = max(0, e.inherited-1)
		ls.byQueue[q.id].publishers.earnPlace()
	}
	return true
}

// addRefused withdraws the offer to a source, and keeps a place for its message until the source's Wait arrives.
func (ls *lines) addRefused(id mq.QueueID, source uint64, bodyBytes int64) {
	e := ls.ensureEntry(id, source)
	e.offered = 0
	if e.Term == 0 {
		e.Messages, e.FirstBytes = e.Messages+1, max(e.FirstBytes, bodyBytes)
	}
}

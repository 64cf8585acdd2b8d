package model

import (
	"cmp"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// countSaved returns the number of copies at a location in a backup.
func countSaved(backup *history.Request, p location) (n int) {
	for _, s := range backup.SavedMessages {
		if savedLocation(s) == p {
			n++
		}
	}
	return n
}

func savedLocation(s history.SavedMessage) location {
	if waitingReason(s) != "" {
		s.Deaths = s.Deaths[:len(s.Deaths)-1]
	}
	return location{s.Message, cmp.Or(s.Queue, s.Exchange), formatDeaths(s.Deaths)}
}

// waitingReason returns the reason of a message that is saved as a waiting dead letter, or "" if it is saved as
// work. The driver records it as a last death with a count of 0.
func waitingReason(s history.SavedMessage) string {
	if n := len(s.Deaths); n > 0 && s.Deaths[n-1].Count == 0 {
		return s.Deaths[n-1].Reason
	}
	return ""
}

func isSavedAsWork(backup *history.Request, p location) bool {
	return slices.ContainsFunc(backup.SavedMessages, func(s history.SavedMessage) bool { return savedLocation(s) == p && waitingReason(s) == "" })
}

// checkSavedDeadLetter checks that a rejected message is not saved as work, and that a message that is saved as a
// dead letter may be one, and is never delivered again.
func (m *model) checkSavedDeadLetter(backup *history.Request, saved history.SavedMessage) {
	p, reason := savedLocation(saved), waitingReason(saved)
	if saved.Message < 0 || m.skippedMessages[saved.Message] {
		return
	}
	mayDie := func(s *stay) bool {
		return slices.ContainsFunc(m.exits(s, m.widestWindow(s)), func(e exit) bool { return e.reason == reason })
	}
	if reason != "" && !slices.ContainsFunc(m.stays[p], mayDie) {
		m.addViolation(Backup, "the backup at %v has %v as a dead letter, but its reason cannot be %q", backup.From, p, reason)
	}
	for _, d := range m.deliveries[p] {
		switch {
		case reason == "" && d.Settlement == ops.Reject && d.tookEffectBefore(nil, backup.From) && m.hasOnlyOriginal(p, backup.To):
			m.addViolation(Backup, "the backup at %v has %v as work, which was rejected before", backup.From, p)
		case reason != "" && d.earliestDispatch > backup.To && m.hasOnlyOriginal(p, d.At):
			m.addViolation(Backup, "%v was delivered at %v, but is a dead letter in the backup at %v", p, d.At, backup.From)
		}
	}
}

// hasOnlyOriginal reports whether a location can have had only one deliverable copy until t. Unlike hasSingleCopy,
// it disregards later restores, and restored dead letters.
func (m *model) hasOnlyOriginal(p location, t timestamp) bool {
	n := 0
	for _, s := range m.stays[p] {
		if !s.restored || s.cause.From <= t && isSavedAsWork(s.cause.Source, p) {
			n++
		}
	}
	return n == 1 || m.hasSingleCopy(p)
}

// restoredDeadLetterExits returns the exits of a stay that a restore has created as a waiting dead letter. It keeps
// an address from before the backup, but follows later policies while it waits for a route.
func (m *model) restoredDeadLetterExits(s *stay) (exits []exit) {
	if !s.restored {
		return nil
	}
	backup := s.cause.Source
	earlier := span{From: s.firstArrival(), To: backup.To}
	mayFollowPolicy := m.mayHaveSetting(s.name, earlier, setting.keepsDeadLetters)
	for _, saved := range backup.SavedMessages {
		reason := waitingReason(saved)
		if reason == "" || savedLocation(saved) != s.location {
			continue
		}
		for _, x := range m.settings[s.name] {
			exchange, ok := x.Text("x-dead-letter-exchange")
			if !ok || !x.Overlaps(earlier) && !(mayFollowPolicy && x.To >= s.arrival.From) {
				continue
			}
			next := s.successor(reason, s.arrival.From, nil)
			next.content, next.droppable = s.content.deadLetter(s.name, reason, x), !x.keepsDeadLetters()
			r := m.route(exchange, next.content.keys(), next.content, next.arrival, next.content.wouldCycle)
			if m.mayBeDeclared(s.name, s.arrival, isInMemory) && !m.faults.undisturbed(next.arrival) {
				r.required = nil // the dead letter may be lost if its node fails
			}
			mayBeFull := func(t target) bool { return m.mayHaveSetting(t.name, allTime(), setting.rejectsPublishes) }
			mayWait := mayFollowPolicy && len(r.required) == 0 || slices.ContainsFunc(r.possible, mayBeFull)
			exits = append(exits, exit{fork: m.newFork(next, r), reason: reason, mayWait: mayWait})
		}
	}
	return dedupeExits(exits)
}

func (m *model) checkBackups() {
	for _, r := range m.Requests {
		if r.Op != ops.Backup || r.Outcome != history.Done {
			continue
		}
		for _, s := range r.SavedMessages {
			m.checkSavedDeadLetter(r, s)
			if p := savedLocation(s); s.Message < 0 || !m.skippedMessages[s.Message] && countSaved(r, p) > m.copies[p] {
				m.addViolation(Backup, "the backup at %v has %v %d times; copies: %d", r.From, p, countSaved(r, p), m.copies[p])
			} else if m.hasSingleCopy(p) && slices.ContainsFunc(m.deliveries[p], func(d *delivery) bool {
				return d.Settlement == ops.Ack && d.tookEffectBefore(nil, r.From)
			}) {
				m.addViolation(Backup, "the backup at %v has %v, which was acknowledged before", r.From, p)
			} else if source, ok := m.savedSource(r, p); ok {
				m.addViolation(Backup, "the backup at %v has both %v and its source, %v", r.From, p, source)
			}
		}
		for p := range m.deliveries {
			if m.hasSingleCopy(p) && m.isPresentThroughout(p, r.Span) && countSaved(r, p) == 0 {
				m.addViolation(Backup, "the backup from %v to %v lacks %v", r.From, r.To, p)
			} else if source, ok := m.unsavedSource(r, p); ok {
				m.addViolation(Backup, "the backup from %v to %v has neither %v nor a later stay up to %v", r.From, r.To, source, p)
			}
		}
	}
}

// sourceOf returns the stay that a message left in order to reach s. It returns nil if s is a published message
// or a copy, or if the source's location can have several copies.
func (m *model) sourceOf(s *stay) *stay {
	if s.parent == nil || s.restored || s.cause != nil && s.cause.Copy || s.parent.exchangeType == historyExchange || !m.hasSingleCopy(s.parent.location) {
		return nil
	}
	return s.parent
}

// savedSource returns the location from which a message passed to p, if a backup has the message there.
func (m *model) savedSource(backup *history.Request, p location) (location, bool) {
	if m.hasSingleCopy(p) {
		if source := m.sourceOf(m.stays[p][0]); source != nil && countSaved(backup, source.location) > 0 {
			return source.location, true
		}
	}
	return location{}, false
}

// unsavedSource returns a location that had a message before a backup, if the message then passed through
// durable queues to p, was there after the backup, and is in the backup at none of these locations.
func (m *model) unsavedSource(backup *history.Request, p location) (location, bool) {
	if !m.hasSingleCopy(p) || !m.isPresentAfter(p, backup.Span) {
		return location{}, false
	}
	for s := m.stays[p][0]; s != nil && countSaved(backup, s.location) == 0 && m.mustSave(s, backup.Span); s = m.sourceOf(s) {
		if m.isPresentBefore(s, backup.Span) {
			return s.location, s.location != p
		}
	}
	return location{}, false
}

// mustSave reports whether a backup has a message in the queue of a stay for as long as it is there. A dead
// letter of a deleted queue, and one that a full queue has refused, is saved in the queues that it would reach at
// that time, which may not be those that it reaches later.
func (m *model) mustSave(s *stay, during span) bool {
	buries := func(x setting) bool { return x.Table["x-overflow"] == "reject-publish-dlx" }
	return m.registerOf(s).mustExist(span{From: min(s.arrival.From, during.From), To: during.To}) &&
		!m.registerOf(s).mayMatch(allTime(), isInMemory) && !m.mayHaveSetting(s.name, allTime(), buries)
}

// isPresentThroughout reports whether a message was in a durable queue before and after a span.
func (m *model) isPresentThroughout(p location, during span) bool {
	s := m.stays[p][0]
	mayBeInMemory := m.mayBeDeclared(p.name, s.arrival, isInMemory) && m.mayBeDeclared(p.name, during, isInMemory)
	return m.isPresentBefore(s, during) && m.isPresentAfter(p, during) && !mayBeInMemory
}

func (m *model) isPresentBefore(s *stay, during span) bool {
	deliveries := m.deliveries[s.location]
	return s.parent == nil && s.message.Outcome == history.Done && s.message.To < during.From || len(deliveries) > 0 && deliveries[0].At < during.From
}

func (m *model) isPresentAfter(p location, during span) bool {
	return slices.ContainsFunc(m.deliveries[p], func(d *delivery) bool {
		return d.earliestDispatch > during.To || !d.Request.NoAck && d.SettledAt > during.To && d.earliestRequeue > during.To &&
			m.queues[p.name].mustExist(span{From: d.earliestDispatch, To: during.To})
	})
}

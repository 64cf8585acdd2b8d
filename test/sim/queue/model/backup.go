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
	return location{s.Message, cmp.Or(s.Queue, s.Exchange), formatDeaths(s.Deaths)}
}

func (m *model) checkBackups() {
	for _, r := range m.Requests {
		if r.Op != ops.Backup || r.Outcome != history.Done {
			continue
		}
		for _, s := range r.SavedMessages {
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
	return m.isPresentBefore(s, during) && m.isPresentAfter(p, during) && !m.queues[p.name].mayMatch(s.arrival, isInMemory)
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

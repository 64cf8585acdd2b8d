package model

import "slices"

// The rules in this file apply to published messages that no client has received. That such a message may
// expire or be removed at some time does not explain its absence before that time.

// leftEarly reports whether a basic.get missed the message before it could have left its queue.
func (m *model) leftEarly(s *stay) bool {
	if !m.isPublishedAndUndelivered(s) {
		return false
	}
	untilMiss := span{From: s.arrival.From, To: m.firstMiss(s)}
	return untilMiss.To != never && !m.mayHaveUnobservedDelivery(s.name, untilMiss) && !m.mayBeMoving(readyPeriod{stay: s}, untilMiss) &&
		!m.mayLeaveBy(s, untilMiss.To)
}

// mustRemainDuring reports whether the message must be in its queue throughout a span.
func (m *model) mustRemainDuring(s *stay, during span) bool {
	return m.isPublishedAndUndelivered(s) && s.required && s.message.DedupKey == "" && s.arrival.To < during.From && !m.mayLeaveBy(s, during.To)
}

func (m *model) isPublishedAndUndelivered(s *stay) bool {
	return s.parent == nil && s.exchangeType == "" && m.hasSingleCopy(s.location) && len(m.deliveries[s.location]) == 0
}

// firstMiss returns the end of the first basic.get after the message's arrival that found the queue empty, or
// returned a message from behind it. It returns never if there is none. A keyed queue skips a message while it is
// held back.
func (m *model) firstMiss(s *stay) timestamp {
	first, availableAt := never, max(s.arrival.To, m.unblockedAt(s))
	for _, r := range m.Requests {
		if r.Queue == s.name && r.Empty && r.From > availableAt && !m.mayWithhold(r) {
			first = min(first, r.To)
		}
	}
	hasPriorities := m.mayHaveSetting(s.name, allTime(), setting.hasPriorities)
	for _, later := range m.staysByQueue[s.name] {
		if later.parent != nil || !m.hasSingleCopy(later.location) || !m.entersBefore(s, later) || hasPriorities && later.message.Priority != s.message.Priority {
			continue
		}
		if m.mayTakeTurns(s, later) {
			continue
		}

		for _, d := range m.deliveries[later.location] {
			if d.Consumer == nil && d.Request.From > availableAt {
				first = min(first, d.At)
			}
		}
	}
	return first
}

// mayLeaveBy reports whether the message may have left its queue by t.
func (m *model) mayLeaveBy(s *stay, t timestamp) bool {
	w := m.narrowestWindow(s)
	w.present.To, w.ready.To = min(w.present.To, t), min(w.ready.To, t)
	return m.mayBeRemoved(s, w) || slices.ContainsFunc(m.exits(s, w), func(e exit) bool { return !e.keepsOriginal })
}

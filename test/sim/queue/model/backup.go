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
			}
		}
		for p := range m.deliveries {
			if m.hasSingleCopy(p) && m.isPresentThroughout(p, r.Span) && countSaved(r, p) == 0 {
				m.addViolation(Backup, "the backup from %v to %v lacks %v", r.From, r.To, p)
			}
		}
	}
}

// isPresentThroughout reports whether a message was in a durable queue before and after a span.
func (m *model) isPresentThroughout(p location, during span) bool {
	s, deliveries := m.stays[p][0], m.deliveries[p]
	presentBefore := s.parent == nil && s.message.Outcome == history.Done && s.message.To < during.From || deliveries[0].At < during.From
	presentAfter := slices.ContainsFunc(deliveries, func(d *delivery) bool {
		return d.earliestDispatch > during.To || !d.Request.NoAck && d.SettledAt > during.To && d.earliestRequeue > during.To &&
			m.queues[p.name].mustExist(span{From: d.earliestDispatch, To: during.To})
	})
	return presentBefore && presentAfter && !m.queues[p.name].mayMatch(s.arrival, isInMemory)
}

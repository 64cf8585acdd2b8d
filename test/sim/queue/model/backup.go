package model

import (
	"cmp"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// countSaved returns the number of copies at a location in a backup.
func countSaved(backup *history.Request, p location) (n int) {
	for _, s := range backup.Saved {
		if savedAt(s) == p {
			n++
		}
	}
	return n
}

func savedAt(s history.Saved) location {
	return location{s.Message, cmp.Or(s.Queue, s.Exchange), headerOf(s.Deaths)}
}

func (m *model) checkBackups() {
	for _, r := range m.Requests {
		if r.Op != ops.Backup || r.Outcome != history.Done {
			continue
		}
		for _, s := range r.Saved {
			if p := savedAt(s); s.Message < 0 || !m.unchecked[s.Message] && countSaved(r, p) > m.copies[p] {
				m.addViolation(Backup, "the backup at %v has %v %d times; copies: %d", r.From, p, countSaved(r, p), m.copies[p])
			} else if m.hasSingleCopy(p) && slices.ContainsFunc(m.deliveries[p], func(d *delivery) bool {
				return d.Settlement == ops.Ack && d.tookEffectBefore(nil, r.From)
			}) {
				m.addViolation(Backup, "the backup at %v has %v, which was acknowledged before", r.From, p)
			}
		}
		for p := range m.deliveries {
			if m.hasSingleCopy(p) && m.presentThroughout(p, r.Span) && countSaved(r, p) == 0 {
				m.addViolation(Backup, "the backup from %v to %v lacks %v", r.From, r.To, p)
			}
		}
	}
}

// presentThroughout reports whether a message was in a durable queue before and after a span.
func (m *model) presentThroughout(p location, during span) bool {
	s, deliveries := m.stays[p][0], m.deliveries[p]
	before := s.parent == nil && s.message.Outcome == history.Done && s.message.To < during.From || deliveries[0].At < during.From
	after := slices.ContainsFunc(deliveries, func(d *delivery) bool {
		return d.earliest > during.To || !d.Request.NoAck && d.SettledAt > during.To && d.released > during.To &&
			m.queues[p.name].mustExist(span{From: d.earliest, To: during.To})
	})
	return before && after && !m.queues[p.name].mayMatch(s.enter, inMemory)
}

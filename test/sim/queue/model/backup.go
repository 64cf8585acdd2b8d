package model

import (
	"cmp"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// saved counts the copies of a place in a backup.
func saved(backup *history.Request, p place) (n int) {
	for _, s := range backup.Saved {
		if savedAt(s) == p {
			n++
		}
	}
	return n
}

func savedAt(s history.Saved) place {
	return place{s.Message, cmp.Or(s.Queue, s.Exchange), headerOf(s.Deaths)}
}

func (m *model) checkBackups() {
	for _, r := range m.Requests {
		if r.Op != ops.Backup || r.Outcome != history.Done {
			continue
		}
		for _, s := range r.Saved {
			if p := savedAt(s); s.Message < 0 || !m.unjudged[s.Message] && saved(r, p) > m.copies[p] {
				m.violate(Backup, "the backup at %v has %v %d times; copies: %d", r.From, p, saved(r, p), m.copies[p])
			} else if m.unique(p) && slices.ContainsFunc(m.deliveries[p], func(d *delivery) bool {
				return d.Settlement == ops.Ack && d.tookEffectBefore(nil, r.From)
			}) {
				m.violate(Backup, "the backup at %v has %v, which was acknowledged before", r.From, p)
			}
		}
		for p := range m.deliveries {
			if m.unique(p) && m.presentThroughout(p, r.Span) && saved(r, p) == 0 {
				m.violate(Backup, "the backup from %v to %v lacks %v", r.From, r.To, p)
			}
		}
	}
}

// presentThroughout reports whether a message was in a durable queue before and after a span.
func (m *model) presentThroughout(p place, during span) bool {
	s, deliveries := m.stays[p][0], m.deliveries[p]
	before := s.parent == nil && s.message.Outcome == history.Done && s.message.To < during.From || deliveries[0].At < during.From
	after := slices.ContainsFunc(deliveries, func(d *delivery) bool {
		return d.earliest > during.To || !d.Request.NoAck && d.SettledAt > during.To && d.released > during.To &&
			m.queues[p.name].mustExist(span{From: d.earliest, To: during.To})
	})
	return before && after && !m.queues[p.name].may(s.enter, inMemory)
}

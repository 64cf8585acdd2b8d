package model

import (
	"slices"

	"warren/test/sim/queue/ops"
)

func (m *model) checkUniqueness() {
	for p, deliveries := range m.deliveries {
		if m.unchecked[p.message] || m.copies[p] == 0 {
			continue
		}
		fresh, removals := 0, 0
		for _, d := range deliveries {
			if !d.Redelivered {
				fresh++
			}
			if d.removes() {
				removals++
			}
		}
		switch {
		case fresh > m.copies[p]:
			m.addViolation(Uniqueness, "%v was delivered %d times with redelivered=false; copies: %d", p, fresh, m.copies[p])
		case removals > m.copies[p]:
			m.addViolation(Uniqueness, "%v was acknowledged or rejected %d times without a fault; copies: %d", p, removals, m.copies[p])
		case m.copies[p] == 1:
			m.checkSingleCopy(p, deliveries)
		}
	}
	m.checkDeduplication()
}

func (m *model) checkSingleCopy(p location, deliveries []*delivery) {
	for i, first := range deliveries {
		for _, again := range deliveries[i+1:] {
			switch {
			case !again.Redelivered && first.precedes(again):
				m.addViolation(Uniqueness, "%v was delivered at %v, and at %v with redelivered=false", p, first.At, again.At)
			case first.released > again.At && again.released > first.At:
				m.addViolation(Uniqueness, "%v was delivered at %v, and again at %v although it had not returned", p, first.At, again.At)
			}
		}
	}
}

// checkDeduplication checks that a queue receives one message per key through a deduplicating exchange, as
// long as the exchange remembers the key.
func (m *model) checkDeduplication() {
	for _, queue := range sortedKeys(m.inQueue) {
		first := map[[2]string]*stay{} // by exchange and key
		for _, s := range m.inQueue[queue] {
			direct := s.parent == nil || s.parent.parent == nil && s.parent.exchangeType == delayedExchange && s.cause == nil
			if s.filter == "" || s.message.DedupKey == "" || !direct || !m.hasSingleCopy(s.location) || len(m.deliveries[s.location]) == 0 {
				continue
			}
			key := [2]string{s.filter, s.message.DedupKey}
			if other := first[key]; other == nil {
				first[key] = s
			} else if (other.parent == nil) == (s.parent == nil) && m.retainsKeys(s, since(other.message.From)) {
				m.addViolation(Uniqueness, "%s filters duplicates, but passed %v and %v with the key %q", s.filter, other.location, s.location, key[1])
			}
		}
	}
}

// retainsKeys reports whether the deduplicating exchange of a stay retains its keys throughout a span.
func (m *model) retainsKeys(s *stay, during span) bool {
	forgets := m.exchanges[s.filter].mayMatch(during, func(x *ops.Step) bool {
		size, _ := x.Args.Int("x-cache-size")
		return size < staysMax || x.Args["x-cache-ttl"] != nil
	})
	lasting := []register{m.exchanges[s.filter], m.queues[s.name]}
	if s.parent != nil {
		lasting = append(lasting, m.exchanges[s.parent.name])
	}
	return !forgets && !slices.ContainsFunc(lasting, func(r register) bool { return !r.mustExist(during) })
}

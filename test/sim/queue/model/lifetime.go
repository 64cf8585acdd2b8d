package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// addImplicitDeletions adds the deletions that can happen without a request, such as auto-deletion and
// expiry. They are recorded as possible, never as certain.
func (m *model) addImplicitDeletions() {
	// After such a deletion, a client may create a changed queue anew with its old declaration. That can permit further
	// deletions.
	writes := m.queues
	m.indexDeclarations(writes)
	for range deletionRoundsMax {
		m.indexSettings()
		writes = m.withImplicitDeletions()

		previous := m.declarations
		m.indexDeclarations(writes)
		if maps.EqualFunc(previous, m.declarations, slices.Equal) {
			break
		}
	}
	m.queues = writes

	var unbinds register
	for _, reg := range m.bindings {
		unbinds = append(unbinds, reg.deletions()...)
	}
	for _, registers := range []map[string]register{m.queues, m.exchanges} {
		for _, reg := range registers {
			unbinds = append(unbinds, reg.deletions()...)
		}
	}
	for name, reg := range m.exchanges {
		for _, w := range unbinds {
			if reg.mayMatch(w.span, func(x *ops.Step) bool { return x.AutoDelete }) {
				m.exchanges[name] = append(m.exchanges[name], write{span: span{From: w.From, To: m.faults.deadline(w.To)}})
			}
		}
	}
}

// deletionRoundsMax is far more than the number of times that a schedule declares one queue.
const deletionRoundsMax = 100

func (m *model) withImplicitDeletions() map[string]register {
	queues := map[string]register{}
	for name, reg := range m.queues {
		writes := slices.Concat(reg, m.transientDeletions(name), m.autoDeletions(name), m.reprieveEnds(name), m.expiryDeletions(name))
		writes = m.applyEvacuations(name, writes)
		m.endLossesOnceDurable(name, writes)
		queues[name] = slices.DeleteFunc(writes, func(w write) bool { return m.isDisprovedDeletion(name, w) })
	}
	return queues
}

// endLossesOnceDurable shortens the writes in which a queue may be lost with its node, if a change makes it durable.
func (m *model) endLossesOnceDurable(queue string, writes register) {
	for i, w := range writes {
		if !w.withNode || m.searches[queue] == nil {
			continue
		}

		inMemoryUntil := w.From
		for _, d := range m.declarations[queue] {
			if d.Overlaps(w.span) && isInMemory(d.value) {
				inMemoryUntil = max(inMemoryUntil, d.To)
			}
		}
		writes[i].To = min(w.To, inMemoryUntil)
	}
}

// isDisprovedDeletion reports whether a possible deletion certainly did not happen: a client used the queue afterwards,
// with no declaration or rollback of the deletion in between.
func (m *model) isDisprovedDeletion(queue string, w write) bool {
	return w.value == nil && !w.certain && slices.ContainsFunc(m.Requests, func(r *history.Request) bool {
		usesQueue := r.Queue == queue && r.Outcome == history.Done && (r.Op == ops.Get && !w.retried || r.Op == ops.Consume)
		madeDurable := r.Queue == queue && r.Outcome == history.Done && r.Durable && w.withNode && r.To >= w.To
		return (usesQueue && r.From > w.To || madeDurable) && !m.faults.mayBeRolledBackBefore(w.span, r.To) && !slices.ContainsFunc(m.queues[queue], func(declaration write) bool {
			return declaration.value != nil && declaration.Overlaps(span{From: w.From, To: r.To})
		})
	})
}

func isInMemory(queue *ops.Step) bool { return queue.Transient || queue.Exclusive }

// transientDeletions returns the possible deletions of an exclusive queue with its connection, and of an
// in-memory queue with its node.
func (m *model) transientDeletions(queue string) (deletions register) {
	for _, w := range m.queues[queue] {
		if w.value != nil && w.value.Exclusive && w.connection.End.From != never {
			deletions = append(deletions, write{span: m.faults.effectSpan(w.connection.End, history.Unknown), connection: w.connection})
		}
	}
	seenAt := m.lastSighting(queue)
	for _, d := range m.faults.disturbances {
		if d.From = max(d.From, seenAt); !d.Empty() && m.mayBeDeclared(queue, d, isInMemory) {
			deletions = append(deletions, write{span: d, withNode: true})
		}
	}
	return deletions
}

// lastSighting returns the start of the last request that found a server-named queue, or -never. Such a queue is
// declared only once, so no fault has deleted it before then. Every node must therefore have routed to it from the
// moment that its declaration or binding was answered, even during a fault.
func (m *model) lastSighting(queue string) timestamp {
	at := -never
	if !m.queues[queue].mayMatch(allTime(), func(q *ops.Step) bool { return q.ServerNamed }) {
		return at
	}
	for _, r := range m.Requests {
		if r.Queue == queue && r.Outcome == history.Done && (r.Op == ops.Get || r.Op == ops.Consume) {
			at = max(at, r.From)
		}
	}
	return at
}

// autoDeletions returns the possible deletions of an auto-delete queue when its last consumer ends. During a
// disruption, the cluster may declare a consumer's node down.
func (m *model) autoDeletions(queue string) (deletions register) {
	for _, c := range m.consumers[queue] {
		if !m.queues[queue].mayMatch(c.Start.Span, func(q *ops.Step) bool { return q.AutoDelete }) {
			continue
		}
		end := m.faults.effectSpan(c.End, history.Unknown)
		hasOtherConsumer := slices.ContainsFunc(m.consumers[queue], func(other *history.Consumer) bool {
			subscribed := m.certainSubscriptionSpan(other)
			return subscribed.From < c.End.From && subscribed.To > end.To
		})
		if c.End.From != never && c.Ending != history.Revoked && !hasOtherConsumer {
			deletions = append(deletions, write{span: end, connection: c.Start.Channel.Connection, retried: true})
		}
		for _, d := range m.faults.disruptions {
			if d.Overlaps(m.possibleSubscriptionSpan(c)) {
				deletions = append(deletions, write{span: d, retried: true})
			}
		}
	}
	return deletions
}

// reprieveTime is how long a named auto-delete queue outlives a consumer that a fault has ended. The leader acts within
// reprieveCheckTime.
const reprieveTime, reprieveCheckTime = 5 * time.Minute, 7 * time.Second

// reprieveEnds returns the possible deletions of a durable auto-delete queue that has outlived its last consumer, because
// the broker ended that consumer or no leader saw it end.
func (m *model) reprieveEnds(queue string) (deletions register) {
	for _, c := range m.consumers[queue] {
		subscribed := m.possibleSubscriptionSpan(c)
		mayBeReprieved := m.queues[queue].mayMatch(c.Start.Span, func(q *ops.Step) bool { return q.AutoDelete && (!isInMemory(q) || m.mayBeMadeDurable(queue)) })
		if !mayBeReprieved || !slices.ContainsFunc(m.faults.delays, subscribed.Overlaps) {
			continue
		}

		earliestEnd := max(c.Start.From, m.certainSubscriptionSpan(c).To)
		for _, d := range m.faults.delays {
			if d.Overlaps(subscribed) { // the client may notice the end of its consumer much later
				earliestEnd = min(earliestEnd, max(d.From, c.Start.From))
			}
		}

		wait := reprieveTime
		if m.queues[queue].mayMatch(c.Start.Span, func(q *ops.Step) bool { return q.ServerNamed }) {
			wait = 0
		}

		// Each failover restarts the time, and a later declaration ends the reprieve.
		latest := min(m.faults.deadlineAfter(subscribed.To, wait+reprieveCheckTime), m.nextDeclaration(queue, subscribed.To))
		if due := (span{From: earliestEnd + wait, To: latest}); !due.Empty() {
			deletions = append(deletions, write{span: due, retried: true})
		}
	}
	return deletions
}

// nextDeclaration returns the end of the first certain declaration of a queue that began after t, or never.
func (m *model) nextDeclaration(queue string, t timestamp) timestamp {
	end := never
	for _, w := range m.queues[queue] {
		if w.value != nil && w.certain && w.From > t {
			end = min(end, w.To)
		}
	}
	return end
}

// expiryDeletions returns the possible deletions of a queue that was unused for its x-expires.
func (m *model) expiryDeletions(queue string) (deletions register) {
	// use is one use of the queue. idleFrom is the earliest time at which the queue became idle again.
	type use struct{ latestStart, idleFrom timestamp }
	var uses []use
	for _, r := range m.Requests {
		if r.Queue == queue && r.Outcome == history.Done && (r.Op == ops.DeclareQueue || r.Op == ops.Get) {
			uses = append(uses, use{r.To, r.From})
		}
	}
	for _, c := range m.consumers[queue] {
		if c.Start.Outcome == history.Done {
			uses = append(uses, use{c.Start.To, max(c.Start.From, m.certainSubscriptionSpan(c).To)})
		}
	}
	slices.SortFunc(uses, func(a, b use) int { return cmp.Compare(a.latestStart, b.latestStart) })
	idleFrom := timestamp(0)
	for _, u := range append(uses, use{never, never}) {
		for _, s := range m.settings[queue] {
			if limit, ok := s.duration("x-expires"); ok && idleFrom != never {
				if due := s.Intersect(span{From: idleFrom + limit - timerError, To: u.latestStart}); !due.Empty() {
					deletions = append(deletions, write{span: m.faults.effectSpan(due, history.Unknown)})
				}
			}
		}
		idleFrom = max(idleFrom, u.idleFrom)
	}
	return deletions
}

func (m *model) indexConsumers() {
	m.consumers = map[string][]*history.Consumer{}
	for _, c := range m.Consumers {
		if c.Start.Outcome != history.Refused {
			m.consumers[c.Start.Queue] = append(m.consumers[c.Start.Queue], c)
		}
	}
}

// certainSubscriptionSpan returns the span in which a queue certainly has the consumer. It may be empty.
func (m *model) certainSubscriptionSpan(c *history.Consumer) span {
	if c.Start.Outcome != history.Done {
		return span{From: never, To: -never}
	}
	return span{From: c.Start.To, To: min(c.End.From, m.faultsFor(c.Start.Channel, c.Start.Queue).nextDisruption(c.Start.From))}
}

// possibleSubscriptionSpan returns the span in which a queue may have the consumer.
func (m *model) possibleSubscriptionSpan(c *history.Consumer) span {
	return span{From: c.Start.From, To: m.faults.deadline(c.End.To)}
}

package model

import (
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// A message is flagged as redelivered only if a client may have seen it. The history lacks deliveries that were lost on
// their way, and a new leader must assume that its predecessor has served the clients that were ready. So a flag on a
// message's first delivery needs a basic.get or a consumer that explains it, and each explains only a few.

const (
	// reserveLinger is how long a leader may keep deliveries reserved for clients that have stopped.
	reserveLinger = 1500 * time.Millisecond
	// reserveFactor is how much larger than the clients' demand a reserve may be, over all priorities.
	reserveFactor = 4
)

// taker is a basic.get or a consumer.
type taker struct {
	request  *history.Request
	consumer *history.Consumer // nil for a basic.get, or if the subscription has not succeeded
	active   span              // while the leader may deliver to it, or reserve for it
}

func (m *model) checkNeedlessFlags() {
	restoresFlags := len(m.requestsDuring(allTime(), ops.Restore, ops.MoveMessages)) > 0
	if restoresFlags || m.faults.precedesDataLoss(-never) {
		return
	}

	for _, queue := range sortedKeys(m.staysByQueue) {
		m.checkFlagsOfQueue(queue)
	}
}

func (m *model) checkFlagsOfQueue(queue string) {
	takers := m.takersOf(queue)
	flags, explainers := 0, map[*taker]bool{}
	for _, s := range m.staysByQueue[queue] {
		deliveries := m.deliveries[s.location]
		isUnseen := len(deliveries) > 0 && !slices.ContainsFunc(deliveries, func(d *delivery) bool { return !d.Redelivered })
		if !isUnseen || s.parent != nil || !m.hasSingleCopy(s.location) {
			continue
		}

		flags++
		explained := false
		for _, t := range takers {
			if m.mayExplainFlag(t, s, deliveries[0]) {
				explainers[t], explained = true, true
			}
		}
		if !explained {
			m.addViolation(Uniqueness, "%v was flagged as redelivered at %v, although no client can have received it", s.location, deliveries[0].At)
			return
		}
	}

	limit, isBounded := m.explainableFlags(queue, explainers)
	if isBounded && flags > limit {
		m.addViolation(Uniqueness, "%s flagged %d messages as redelivered that no client has seen; its clients explain %d", queue, flags, limit)
	}
}

func (m *model) takersOf(queue string) (takers []*taker) {
	for _, r := range m.Requests {
		if r.Queue != queue || r.Op != ops.Get && r.Op != ops.Consume {
			continue
		}

		t, end := &taker{request: r}, r.To
		at := slices.IndexFunc(m.Consumers, func(c *history.Consumer) bool { return c.Start == r })
		switch {
		case at >= 0:
			t.consumer, end = m.Consumers[at], m.Consumers[at].End.To
		case r.Op == ops.Consume:
			end = r.Channel.End.To
		}

		t.active = span{From: r.From, To: m.faults.deadlineAfter(m.faults.deadline(end), reserveLinger)}
		takers = append(takers, t)
	}
	return takers
}

// mayExplainFlag reports whether a taker may be the reason for the flag on the first observed delivery of a stay.
func (m *model) mayExplainFlag(t *taker, s *stay, first *delivery) bool {
	if t.active.From > first.At {
		return false
	}

	// A new leader gives back an inherited reserve only when a message arrives, and may fail before it has done so.
	if t.active.To < s.arrival.From {
		return m.mayChangeLeader(t.active) && m.mayChangeLeader(s.arrival)
	}

	whileReady := span{From: max(t.active.From, s.arrival.From), To: min(t.active.To, first.At)}
	return m.mayChangeLeader(whileReady) || m.mayLoseDeliveries(t, first)
}

// mayChangeLeader reports whether a queue may get a new leader in a span. The cluster balances them after a fault.
func (m *model) mayChangeLeader(during span) bool {
	widened := span{From: during.From - rebalanceWait, To: during.To + m.broker.Latency}
	return slices.ContainsFunc(m.faults.delays, widened.Overlaps)
}

// mayLoseDeliveries reports whether a delivery to a taker before the given one may be missing from the history.
func (m *model) mayLoseDeliveries(t *taker, before *delivery) bool {
	if t.consumer == nil {
		return t.request.Op == ops.Consume || t.request.Outcome != history.Done
	}
	return t.consumer.End.From <= before.At || m.mayDropUnsent(t.consumer)
}

// mayDropUnsent reports whether a consumer's node may return deliveries while the consumer goes on.
func (m *model) mayDropUnsent(c *history.Consumer) bool {
	mayTimeOut := m.mayHaveSetting(c.Start.Queue, allTime(), hasArgument(timeoutArgument))
	return mayTimeOut || c.GlobalPrefetch || c.Prefetch < 0 || c.Start.Channel.AMQP10 != ""
}

// explainableFlags returns how many flags some takers can cause together.
func (m *model) explainableFlags(queue string, takers map[*taker]bool) (limit int, isBounded bool) {
	// One mark covers all earlier messages of such queues, also those that a later one has overtaken.
	if m.mayBeKeyed(queue) || m.queues[queue].mayMatch(allTime(), isInMemory) {
		return 0, false
	}

	demand := 0
	for t := range takers {
		c := t.consumer
		switch {
		case t.request.Op == ops.Get:
			demand++
		case c == nil || c.Prefetch <= 0 || c.Start.NoAck || m.mayDropUnsent(c):
			return 0, false
		default:
			demand += c.Prefetch
		}
	}

	for _, d := range m.Deliveries {
		if d.Request.Queue == queue && m.mayChangeLeader(span{From: d.SettledAt, To: d.SettledAt + reserveLinger}) {
			demand++
		}
	}
	return reserveFactor * demand * max(1, len(m.faults.delays)), true
}

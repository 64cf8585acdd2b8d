package lockstep

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// queue is a queue of the reference broker.
type queue struct {
	*broker
	declaration    *history.Request
	paused         bool
	messages       []*message // in the order of delivery
	consumers      []*consumer
	active         *consumer // the single active consumer; nil while the broker may choose it
	line           []*handover
	share          publisherShare
	lineMovesUntil history.Time   // the end of the event in which the line last got a place
	removals       map[string]int // by reason

	expiredLetters int // its expired messages that wait for a destination, and count as ready
}

type message struct {
	*history.Message
	death    string            // the reason for which it was last dead-lettered
	delivery *history.Delivery // nil unless a client holds it
	failures int

	atLeastOnce bool // the strategy by which it was last dead-lettered

	recalled       []*history.Delivery // those that have timed out
	lateSettlement ops.Settlement      // applies if the current delivery times out too

	delivered, expired, awaitsRetry bool
}

// args returns the arguments of a queue, including those of its policy.
func (q *queue) args() ops.Table {
	policy := q.policies[q.declaration.Queue]
	if policy == nil {
		return q.declaration.Args
	}
	args := ops.Table{}
	for key, value := range policy {
		args["x-"+key] = value
	}
	maps.Copy(args, q.declaration.Args)
	return args
}

func (q *queue) has(argument string) bool { return q.args()[argument] != nil }

// duration returns an argument in milliseconds, or 0.
func (q *queue) duration(argument string) time.Duration {
	ms, _ := q.args().Int(argument)
	return time.Duration(ms) * time.Millisecond
}

func (q *queue) contains(m *message) bool {
	return q.queues[q.declaration.Queue] == q && slices.Contains(q.messages, m)
}

func (q *queue) unheld() []*message {
	return slices.DeleteFunc(slices.Clone(q.messages), func(m *message) bool { return m.delivery != nil })
}

func (q *queue) ready() []*message {
	return slices.DeleteFunc(q.unheld(), func(m *message) bool { return m.awaitsRetry })
}

func (q *queue) exceedsLimit(messages ...*message) bool {
	length, hasLength := q.args().Int("x-max-length")
	bytes, hasBytes := q.args().Int("x-max-length-bytes")
	for _, m := range messages {
		bytes -= m.Bytes
	}
	return hasLength && len(messages) > length || hasBytes && bytes < 0
}

// refuses reports whether the queue has no place for a message that no consumer takes at once.
func (q *queue) refuses(m *message) bool {
	if !q.has("x-overflow") || !q.exceedsLimit(append(q.unheld(), m)...) {
		return false
	}
	return q.has("x-group-header") || len(q.eligibleConsumers()) == 0
}

// offer adds a message unless the queue is full, and reports whether it did.
func (q *queue) offer(m *message) bool {
	switch {
	case !q.refuses(m):
		q.enqueue(m)
		return true
	case q.args()["x-overflow"] == "reject-publish-dlx":
		q.deadLetter(m, "maxlen")
	}
	return false
}

func (q *queue) enqueue(m *message) {
	if q.has("x-message-deduplication") && slices.ContainsFunc(q.messages, func(x *message) bool { return x.DedupKey == m.DedupKey }) {
		q.removals["duplicate"]++
		return
	}
	highest, _ := q.args().Int("x-max-priority")
	q.messages = append(q.messages, m)
	slices.SortStableFunc(q.messages, func(a, b *message) int { return min(b.Priority, highest) - min(a.Priority, highest) })
	ttl := cmp.Or(q.duration("x-message-ttl"), history.Never)
	if m.TTLMs > 0 && m.death == "" {
		ttl = min(ttl, time.Duration(m.TTLMs)*time.Millisecond)
	}
	if ttl != history.Never {
		// Only messages with the same TTL expire in a known order.
		q.after(q.current.From+ttl, 0, fmt.Sprint("expiry after ", ttl), func() bool { return q.contains(m) }, func() { m.expired = true })
	}
}

func (q *queue) take(m *message) {
	q.messages = slices.DeleteFunc(q.messages, func(x *message) bool { return x == m })
}

func (q *queue) remove(m *message, reason string) {
	q.take(m)
	q.removals[reason]++
}

// requeue returns a message to its position, unless it has failed too often.
func (q *queue) requeue(m *message, failed bool) {
	m.delivery, m.lateSettlement = nil, ""
	limit, limited := q.args().Int("x-delivery-limit")
	kind := "returned"
	if failed {
		kind = "failed"
	}
	if failed && limited {
		m.failures++
	}
	switch delays := q.args()["x-delayed-retry-type"]; {
	case limited && m.failures > limit:
		q.deadLetter(m, "delivery_limit")
	case delays == "all" || delays == kind:
		m.awaitsRetry = true
		q.after(q.current.From+q.duration("x-delayed-retry-min"), 0, "retry", func() bool { return q.contains(m) }, func() { m.awaitsRetry = false })
	}
}

func (b *broker) sortedQueues() (queues []*queue) {
	for _, name := range slices.Sorted(maps.Keys(b.queues)) {
		queues = append(queues, b.queues[name])
	}
	return queues
}

// settleQueues lets the queues work until nothing changes.
func (b *broker) settleQueues() {
	for !b.ended && slices.ContainsFunc(b.sortedQueues(), (*queue).work) {
	}
}

// work makes one change, and reports whether there was one.
func (q *queue) work() bool {
	ready := q.ready()
	switch expired := slices.IndexFunc(ready, func(m *message) bool { return m.expired }); {
	case expired >= 0:
		q.deadLetter(ready[expired], "expired")
	case q.deliverNext(), q.admitFromLine():
	case !q.has("x-overflow") && q.exceedsLimit(ready...):
		q.deadLetter(ready[0], "maxlen")
	default:
		return false
	}
	return true
}

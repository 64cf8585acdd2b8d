package lockstep

import (
	"math"
	"slices"

	"warren/test/sim/queue/history"
)

type consumer struct {
	start                 *history.Request
	prefetch, priority    int
	timedOut, settlesLate bool
	overdue               []*history.Delivery
}

func (q *queue) countHeld(c *consumer) (n int) {
	for _, m := range q.messages {
		if m.delivery != nil && m.delivery.Request == c.start {
			n++
		}
	}
	return n
}

func (q *queue) endConsumers(match func(*consumer) bool) {
	before := len(q.consumers)
	q.consumers = slices.DeleteFunc(q.consumers, match)
	if q.declaration.AutoDelete && before > 0 && len(q.consumers) == 0 {
		q.settleQueues() // the returned messages may expire or overflow first
		q.deleteWithLine()
	}
}

func keepHighestPriority(consumers []*consumer) []*consumer {
	highest := math.MinInt
	for _, c := range consumers {
		highest = max(highest, c.priority)
	}
	return slices.DeleteFunc(consumers, func(c *consumer) bool { return c.priority < highest })
}

// eligibleConsumers returns the consumers of which one must get the next message.
func (q *queue) eligibleConsumers() []*consumer {
	consumers := slices.DeleteFunc(slices.Clone(q.consumers), func(c *consumer) bool { return c.timedOut })
	if q.has("x-single-active-consumer") {
		consumers = q.activeCandidates(keepHighestPriority(consumers))
	}
	return keepHighestPriority(slices.DeleteFunc(consumers, func(c *consumer) bool {
		return q.paused || !c.start.NoAck && c.prefetch > 0 && q.countHeld(c) >= c.prefetch
	}))
}

// activeCandidates returns those of the preferred consumers that may be active. A consumer waits until the others
// hold no messages.
func (q *queue) activeCandidates(preferred []*consumer) []*consumer {
	if slices.Contains(preferred, q.active) {
		preferred = []*consumer{q.active}
	} else {
		q.active = nil
		q.endIf(len(preferred) > 1 && slices.ContainsFunc(preferred, func(c *consumer) bool { return q.countHeld(c) > 0 }))
	}
	return slices.DeleteFunc(preferred, func(c *consumer) bool {
		return slices.ContainsFunc(q.consumers, func(other *consumer) bool { return other != c && q.countHeld(other) > 0 })
	})
}

// deliverable returns the messages that may be delivered next. A keyed queue has several, because it frees a
// consumer's credit slightly before the key.
func (q *queue) deliverable() (next []*message) {
	if !q.has("x-group-header") {
		ready := q.ready()
		return ready[:min(1, len(ready))]
	}
	taken := map[string]bool{}
	for _, c := range q.commits {
		for _, key := range c.keys {
			taken[key] = true
		}
	}
	for _, m := range q.messages {
		if m.delivery == nil && !m.awaitsRetry && (m.Groups == "" || !taken[m.Groups]) {
			next = append(next, m)
			q.endIf(m.expired || q.mayAwaitCommit())
		}
		taken[m.Groups] = true
	}
	return next
}

// deliverNext makes a delivery to a consumer, and reports whether one was due.
func (q *queue) deliverNext() bool {
	consumers := q.eligibleConsumers()
	if len(consumers) == 0 {
		q.endIf(q.mayProbe(q.current.To))
		q.checkLastResort()
		return false
	}
	next := q.deliverable()
	for _, m := range next {
		for _, c := range consumers {
			if q.deliver(m, c.start) {
				q.active = c
				q.startTimeout(m, c)
				return true
			}
		}
	}
	if len(next) > 0 {
		q.endIf(slices.ContainsFunc(q.history.Deliveries, func(d *history.Delivery) bool { // a get may pass a consumer
			return d.Consumer == nil && d.Message == next[0].ID && q.current.Overlaps(d.Request.Span)
		}))
		q.fail("%s did not deliver message %d to the right consumer", q.declaration.Queue, next[0].ID)
	}
	return false
}

// deliver hands a message out for a get or a consumer, if that is what its client saw next.
func (q *queue) deliver(m *message, r *history.Request) bool {
	seen := q.observed[r]
	if len(seen) == 0 || seen[0].Message != m.ID || seen[0].At > q.current.To {
		return false
	}
	d, death := seen[0], ""
	if len(d.Deaths) > 0 {
		death = d.Deaths[0].Reason
	}
	if m.delivered && !d.Redelivered || death != m.death {
		q.fail("%s delivered message %d with redelivered=%v and the death %q", r.Queue, m.ID, d.Redelivered, death)
	}
	q.observed[r], m.delivery, m.delivered = seen[1:], d, true
	if r.NoAck {
		q.remove(m, "delivered_without_ack")
	}
	return true
}

// get fetches the first deliverable message. In a keyed queue, that is the one of any key, because they take turns.
func (q *queue) get(r *history.Request) {
	next := q.deliverable()
	if len(next) == 0 || q.paused {
		if !r.Empty {
			q.fail("basic.get found a message in %s, which has none for it", r.Queue)
		}
		return
	}
	for _, m := range next {
		if q.deliver(m, r) {
			return
		}
		if !q.has("x-group-header") {
			break
		}
	}
	q.fail("basic.get did not find message %d in %s", next[0].ID, r.Queue)
}

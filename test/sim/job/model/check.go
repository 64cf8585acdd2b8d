package model

import (
	"fmt"
	"slices"
	"time"

	"warren/test/sim/job/ops"
)

// Violation is a broken promise.
type Violation struct{ Property, Text string }

type checker struct {
	*History
	attempts   map[Job][]*Delivery
	violations []Violation
}

// Check returns the violations of a history. At its end, all schedules are cancelled and the queues are empty.
func Check(h *History) []Violation {
	c := &checker{History: h, attempts: map[Job][]*Delivery{}}
	for _, d := range h.Deliveries {
		c.checkAttempt(d, c.attempts[d.Job])
		c.attempts[d.Job] = append(c.attempts[d.Job], d)
	}

	for i, d := range h.Deliveries {
		c.checkKey(d, h.Deliveries[:i])
	}
	for _, m := range h.Messages {
		if m.Op == ops.Submit || m.Op == ops.Schedule {
			c.checkFate(m)
			c.checkPunctuality(m)
			c.checkFairness(m)
		}
	}
	c.checkOccurrences()
	c.checkCopies()
	return c.violations
}

func (c *checker) fail(property, format string, args ...any) {
	c.violations = append(c.violations, Violation{property, fmt.Sprintf(format, args...)})
}

// firstDelivery returns Never if a message has none.
func (c *checker) firstDelivery(m *Message) time.Duration {
	if attempts := c.attempts[Job{Message: m}]; len(attempts) > 0 {
		return attempts[0].At
	}
	return Never
}

// checkAttempt compares a delivery with the earlier ones of its job.
func (c *checker) checkAttempt(d *Delivery, earlier []*Delivery) {
	if m := d.Message; d.At < d.Due || m != nil && d.At < m.Due {
		c.fail("order", "%v was delivered at %v, before it was due", d.Job, d.At)
	}
	if m := d.Message; m != nil && m.Op == ops.Cancel {
		c.fail("origin", "the cancellation %v was delivered", d.Job)
	}
	if len(earlier) == 0 {
		return
	}

	last, isUndisturbed := earlier[len(earlier)-1], c.isUndisturbed(earlier[0].At, d.At)
	mayHaveTimedOut := c.HasTimeout && !(isUndisturbed && last.Reports)
	switch isHeld := last.Settled.From > d.At; {
	case !d.Redelivered && !earlier[0].Redelivered:
		c.fail("uniqueness", "%v arrived twice as a first delivery", d.Job)
	case mayHaveTimedOut:
		if isUndisturbed && isHeld && d.Failures == 0 {
			c.fail("obligation", "the timeout of %v did not count as a failure", d.Job)
		}
	case last.isCommitted() && !last.Fails && last.Settled.To < d.At:
		c.fail("uniqueness", "%v was delivered at %v, after its acknowledgement", d.Job, d.At)
	case isUndisturbed && isHeld && last.isCommitted():
		c.fail("obligation", "%v was delivered at %v, while a worker had it", d.Job, d.At)
	case isUndisturbed && last.Fails && last.isCommitted() && !c.HasTimeout:
		c.checkBackoff(d, last, len(earlier))
	}
}

func (c *checker) checkBackoff(d, failed *Delivery, returns int) {
	const jitterPercent, limit = 20, 5 * time.Second
	shortest := min(ops.RetryMinMs*time.Millisecond<<min(returns-1, 10), limit) * (100 - jitterPercent) / 100

	if waited := d.At - failed.Settled.From; waited < shortest-time.Millisecond {
		c.fail("obligation", "retry %d of %v came after %v, and not at least %v", returns, d.Job, waited, shortest)
	}
}

// checkKey checks the concurrency and the order of a delivery's key.
func (c *checker) checkKey(d *Delivery, earlier []*Delivery) {
	if d.Key == "" || c.HasTimeout {
		return
	}

	running := 0
	for _, e := range earlier {
		if e.Key != d.Key || e.Job == d.Job {
			continue
		}
		if e.isCommitted() && e.Settled.From > d.At {
			running++
		}

		areFirst := !d.Redelivered && !e.Redelivered && d.Message.Due == 0
		if areFirst && e.Worker == d.Worker && d.Message.To < e.Message.From && c.isUndisturbed(d.Message.From, d.At) {
			c.fail("order", "%v started before %v of its key", e.Job, d.Job)
		}
	}

	if c.Concurrency > 0 && running >= c.Concurrency && d.isCommitted() {
		c.fail("obligation", "%v was delivered at %v, while %d jobs of its key were running", d.Job, d.At, running)
	}
}

// checkFate checks that a job arrives, unless it has been replaced or cancelled.
func (c *checker) checkFate(m *Message) {
	mayBeReplaced, isReplaced := false, false
	for _, other := range c.Messages {
		if m.ID != "" && other.ID == m.ID && other != m {
			mayBeReplaced = mayBeReplaced || other.To > m.From && (other.From < m.Due+latency || !c.isUndisturbed(m.From, other.From))
			isReplaced = isReplaced || other.From >= m.To && other.To < m.Due
		}
	}

	hasDied := slices.ContainsFunc(c.Deaths, func(d Death) bool { return d.Message == m })
	switch isDelivered := c.firstDelivery(m) != Never; {
	case isDelivered && isReplaced:
		c.fail("conservation", "m%d was delivered, although it was replaced or cancelled before it was due", m.Number)
	case hasDied && m.TTL == 0:
		c.fail("conservation", "m%d has expired without a TTL", m.Number)
	case !isDelivered && !hasDied && m.isConfirmed() && !mayBeReplaced:
		c.fail("conservation", "m%d is lost", m.Number)
	}
}

// checkPunctuality checks that a job is released, or expires, on time.
func (c *checker) checkPunctuality(m *Message) {
	deliveredAt := c.firstDelivery(m)
	for _, d := range c.Deaths {
		isLate := d.At > m.To+m.TTL+latency && deliveredAt == Never && c.isUndisturbed(m.From, d.At)
		if d.Message == m && (isLate || d.At+time.Second < m.From+m.TTL) {
			c.fail("progress", "m%d has expired at %v", m.Number, d.At)
		}
	}

	if m.Due == 0 || m.Key != "" || deliveredAt == Never || c.HasTimeout {
		return
	}
	for _, idle := range c.Idle {
		from := max(idle.From, m.Due, m.To)
		if to := from + 2*latency; to < min(idle.To, deliveredAt) && c.isUndisturbed(m.From, to) {
			c.fail("progress", "m%d was due at %v, and a worker was idle from %v to %v", m.Number, m.Due, idle.From, idle.To)
			return
		}
	}
}

// checkFairness checks that no key gets two turns while the only job of another waits.
func (c *checker) checkFairness(m *Message) {
	from, to := m.To+latency, c.firstDelivery(m)-latency
	isGuest := m.Key == GuestKey(m.Number)
	if !isGuest || !m.isConfirmed() || c.HasTimeout || !c.isUndisturbed(m.From, to) {
		return
	}
	if attempts := c.attempts[Job{Message: m}]; len(attempts) > 0 && attempts[0].Redelivered {
		return // its turn went to a worker that was leaving
	}

	turns := map[string]int{}
	for _, d := range c.Deliveries {
		if from < d.At && d.At < to && d == c.attempts[d.Job][0] { // retries have turns of their own
			if turns[d.Key]++; turns[d.Key] == 2 {
				c.fail("fairness", "the key %q had its second turn at %v, while m%d was waiting", d.Key, d.At, m.Number)
			}
		}
	}
}

// checkCopies checks that the replays have copied the acknowledged jobs of their key, and no others.
func (c *checker) checkCopies() {
	for _, m := range c.Copies {
		if m.Key != ops.ReplayedKey || c.firstDelivery(m) == Never {
			c.fail("origin", "a replay has copied m%d", m.Number)
		}
	}

	for _, d := range c.Deliveries {
		isAcknowledged := d.isCommitted() && !d.Fails && !c.HasTimeout              // a late one may not count
		isSelected := c.KeepsAcks && d.Key == ops.ReplayedKey && d.Message.TTL == 0 // a copy has that TTL too
		if isAcknowledged && isSelected && !slices.Contains(c.Copies, d.Message) {
			c.fail("conservation", "the last replay lacks %v", d.Job)
		}
	}
}

// GuestKey returns the key of a message that has one of its own.
func GuestKey(number int) string { return fmt.Sprint(ops.Guest, number) }

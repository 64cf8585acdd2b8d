package lockstep

import (
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const timeoutArgument = "x-consumer-timeout"

// burst identifies the deliveries that a consumer gets at about one time, and that time out together.
type burst struct {
	consumer *history.Request
	at       history.Time
}

func burstOf(d *history.Delivery) burst { return burst{d.Request, d.At.Truncate(settleTime)} }

func (q *queue) startTimeout(m *message, c *consumer) {
	if !q.has(timeoutArgument) {
		return
	}
	d := m.delivery
	q.after(d.At+q.duration(timeoutArgument), timeoutError, burstOf(d), func() bool { return q.contains(m) && m.delivery == d }, func() {
		for _, held := range slices.Clone(q.messages) {
			if held.delivery != nil && burstOf(held.delivery) == burstOf(d) {
				q.timeOut(held, c)
			}
		}
	})
}

func (q *queue) timeOut(m *message, c *consumer) {
	c.timedOut, c.overdue = true, append(c.overdue, m.delivery)
	m.recalled = append(m.recalled, m.delivery)
	if m.lateSettlement == "" {
		q.requeue(m, false)
		return
	}
	q.applySettlement(m, m.lateSettlement)
}

// noteResponse ends the probation of a consumer that has settled all its overdue deliveries. After a settlement in
// time, it ends at a moment that the manual leaves open.
func (q *queue) noteResponse(c *consumer, d *history.Delivery) {
	q.endIf(c.timedOut && !slices.Contains(c.overdue, d))
	c.settlesLate = c.timedOut
	c.overdue = slices.DeleteFunc(c.overdue, func(other *history.Delivery) bool { return other == d })
	c.timedOut = len(c.overdue) > 0
}

// settleLate applies the settlement of a delivery that has timed out, or keeps it while another client has the message.
func (q *queue) settleLate(d *history.Delivery) {
	at := slices.IndexFunc(q.messages, func(m *message) bool { return slices.Contains(m.recalled, d) })
	if at < 0 || d.Settlement == ops.Requeue {
		return
	}
	m := q.messages[at]
	q.endIf(m.awaitsRetry && d.Settlement == ops.Fail)
	if m.delivery == nil {
		q.applySettlement(m, d.Settlement)
		return
	}
	q.endIf(slices.ContainsFunc(q.outages, func(o history.Span) bool { return o.To > q.current.From })) // only the leader keeps it
	m.lateSettlement = d.Settlement
}

// mayProbe reports whether a consumer that has timed out got a message by t that it may get. The replay cannot
// follow that. No other consumer must be able to take the message, and a repetition must wait for a timeout.
func (q *queue) mayProbe(t history.Time) bool {
	return len(q.eligibleConsumers()) == 0 && slices.ContainsFunc(q.consumers, func(c *consumer) bool {
		next := q.observed[c.start]
		if !c.timedOut || len(next) == 0 || next[0].At > t {
			return false
		}
		waited := history.Span{From: c.overdue[0].At, To: next[0].At}
		repeats := slices.ContainsFunc(c.overdue, func(d *history.Delivery) bool { return d.Message == next[0].Message })
		return !repeats || waited.To-waited.From >= 2*q.duration(timeoutArgument)-timerLead ||
			q.has("x-single-active-consumer") || slices.ContainsFunc(q.outages, waited.Overlaps) || q.wasFetched(next[0].Message, c)
	})
}

// wasFetched reports whether a client other than c has received a message, which may have returned it.
func (q *queue) wasFetched(message int, c *consumer) bool {
	return slices.ContainsFunc(q.history.Deliveries, func(d *history.Delivery) bool { return d.Message == message && d.Request != c.start })
}

// checkLastResort requires a new message to be delivered if all consumers have timed out and are silent, unless
// their overdue deliveries fill their prefetch counts.
func (q *queue) checkLastResort() {
	mayBeBusy := func(c *consumer) bool { return !c.timedOut || c.settlesLate || q.countHeld(c) > 0 }
	if len(q.consumers) == 0 || q.paused || q.has("x-group-header") || q.has("x-single-active-consumer") || slices.ContainsFunc(q.consumers, mayBeBusy) {
		return
	}

	isFull := func(c *consumer) bool { return c.prefetch > 0 && len(c.overdue) >= c.prefetch }
	if !slices.ContainsFunc(q.consumers, func(c *consumer) bool { return !isFull(c) }) {
		return
	}

	if slices.ContainsFunc(q.ready(), func(m *message) bool { return !m.delivered && !m.expired }) {
		q.fail("%s has stopped, because all its consumers have timed out", q.declaration.Queue)
	}
}

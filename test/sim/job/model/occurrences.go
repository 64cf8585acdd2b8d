package model

import (
	"slices"
	"time"

	"warren/test/sim/job/ops"
)

const interval = ops.IntervalMs * time.Millisecond

// checkOccurrences checks the times of the one schedule that a program can have.
func (c *checker) checkOccurrences() {
	var times []time.Duration
	for _, d := range c.Deliveries {
		if d.Message == nil {
			times = append(times, d.Due)
		}
	}
	slices.Sort(times)
	times = slices.Compact(times)

	for i, due := range times {
		if !c.mayBeDeclared(due) {
			c.fail("origin", "an occurrence was due at %v, without a schedule", due)
		}
		if i > 0 && (due-times[i-1])%interval != 0 && !c.mayBeCancelled(times[i-1]-interval, due) {
			c.fail("uniqueness", "occurrences were due at %v and %v", times[i-1], due)
		}
	}

	for _, m := range c.Messages {
		if m.Op == ops.Recur && m.isConfirmed() {
			c.checkContinues(m, times)
		}
	}
}

// checkContinues checks that no occurrence is missing between a declaration and the next cancellation, except near a fault.
func (c *checker) checkContinues(m *Message, times []time.Duration) {
	for from := m.To; ; from += interval {
		to := from + interval + latency
		if c.mayBeCancelled(m.From, to+latency) {
			return // at the latest by the end of the run
		}

		isDue := func(due time.Duration) bool { return from <= due && due <= to }
		if !slices.ContainsFunc(times, isDue) && c.isUndisturbed(from-interval, to+latency) {
			c.fail("conservation", "no occurrence was due from %v to %v", from, to)
			return
		}
	}
}

// mayBeCancelled reports whether a cancellation of the schedule may have had its effect during a time.
func (c *checker) mayBeCancelled(from, to time.Duration) bool {
	return slices.ContainsFunc(c.Messages, func(m *Message) bool { return m.Op == ops.Cancel && m.ID == ops.Clock && m.From <= to && from <= m.To })
}

// mayBeDeclared reports whether a declaration may still be in force at a time.
func (c *checker) mayBeDeclared(at time.Duration) bool {
	return slices.ContainsFunc(c.Messages, func(m *Message) bool {
		ends := func(x *Message) bool { return x.Op == ops.Cancel && x.ID == m.ID && m.To <= x.From && x.To < at }
		return m.Op == ops.Recur && m.From <= at && !slices.ContainsFunc(c.Messages, ends)
	})
}

package model

import (
	"slices"

	"warren/test/sim/queue/history"
)

// NoticesErasure measures the model. It removes all deliveries of one confirmed message from a copy of a valid
// history, and reports whether Check then finds a violation. choose returns a number below its argument. ok is
// false if no confirmed message was delivered, apart from those that `warren recover` may lose.
func NoticesErasure(h *history.History, b Broker, choose func(n int) int) (noticed, ok bool) {
	faults := classifyFaults(h, b.Latency)
	candidates := slices.DeleteFunc(slices.Clone(h.Messages), func(m *history.Message) bool {
		delivered := slices.ContainsFunc(h.Deliveries, func(d *history.Delivery) bool { return d.Message == m.ID })
		return m.Outcome != history.Done || m.Requester != nil || !delivered || faults.precedesDataLoss(m.From)
	})
	if len(candidates) == 0 {
		return false, false
	}
	erased, id := *h, candidates[choose(len(candidates))].ID
	erased.Deliveries = slices.DeleteFunc(slices.Clone(h.Deliveries), func(d *history.Delivery) bool { return d.Message == id })
	return slices.ContainsFunc(Check(&erased, b), func(v Violation) bool { return v.Property == Conservation }), true
}

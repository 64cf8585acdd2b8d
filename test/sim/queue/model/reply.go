package model

import (
	"slices"

	"warren/test/sim/queue/history"
)

// checkReplies checks direct replies, which bypass queues. A reply reaches its requester at most once, and is
// lost only during a fault or when the requester ends.
func (m *model) checkReplies() {
	for _, reply := range m.Messages {
		if reply.Requester == nil {
			continue
		}
		received := slices.DeleteFunc(slices.Clone(m.Deliveries), func(d *history.Delivery) bool { return d.Message != reply.ID })
		switch {
		case len(received) > 1:
			m.addViolation(Uniqueness, "direct reply %d was delivered %d times", reply.ID, len(received))
		case len(received) == 1 && (received[0].Consumer != reply.Requester || reply.Outcome == history.Refused):
			m.addViolation(Origin, "direct reply %d was delivered to another consumer, or after a rollback", reply.ID)
		case len(received) == 0 && reply.Outcome == history.Done && m.certainSubscriptionSpan(reply.Requester).To > reply.To+readDelay &&
			m.faults.noBreakdown(span{From: reply.From, To: reply.To + readDelay}): // it may be in transit from a node that fails
			m.addViolation(Conservation, "direct reply %d is missing, although its requester was reading", reply.ID)
		}
	}
}

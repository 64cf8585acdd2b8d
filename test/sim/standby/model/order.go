package model

import (
	"slices"

	"warren/test/sim/standby/ops"
)

// precedes reports whether a is ahead of b in a queue that has both.
func precedes(a, b *Message) bool {
	switch {
	case a.Queue != b.Queue || a.Key != b.Key:
		return false
	case a.Priority != b.Priority:
		return a.Priority > b.Priority
	case a.Connection == b.Connection:
		return a.ID < b.ID
	}
	return a.To < b.From
}

// checkKeyOrder checks that the earlier messages of a key were settled before a delivery.
func (c *checker) checkKeyOrder(d *Delivery) {
	if d.Queue != ops.Keyed {
		return
	}
	isEarlier := func(other *Delivery) bool { return other.Settled.From <= d.To }
	for _, m := range c.Messages {
		if !precedes(m, d.Message) || !c.wasStored(m) || c.isAffectedByRepair(m) {
			continue
		}
		if !slices.ContainsFunc(c.possibleSettlements(m, ops.Ack, ops.Reject, ops.Work, ops.Read), isEarlier) {
			c.report(Order, "%v overtook %v of the same key at %v", d.Message, m, d.To)
		}
	}
}

// checkFinalOrder checks the order of the remaining messages that were published directly to their queues.
func (c *checker) checkFinalOrder() {
	received := map[string][]*Message{}
	for _, d := range c.Deliveries {
		if !d.Final || slices.Contains([]string{ops.Dead, ops.Delayed, ops.Output, ops.SecondOutput}, d.Queue) {
			continue
		}
		earlier := received[d.Queue]
		if i := slices.IndexFunc(earlier, func(m *Message) bool { return precedes(d.Message, m) }); i >= 0 {
			c.report(Order, "%v remained ahead of %v", earlier[i], d.Message)
		}
		received[d.Queue] = append(earlier, d.Message)
	}
}

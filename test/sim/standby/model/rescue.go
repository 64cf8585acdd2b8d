package model

import (
	"slices"

	"warren/test/sim/standby/ops"
)

// Rescue is the restore of a superseded primary's backup, after the last primary was drained.
type Rescue struct {
	// FirstDelivery is the index in History.Deliveries at which the rescued messages begin.
	FirstDelivery int
}

// IsRescued reports whether a rescue includes a queue. Only clients add messages to these.
func IsRescued(queue string) bool {
	return slices.Contains([]string{ops.Plain, ops.Priority, ops.Keyed, ops.Atomic, ops.Stream}, queue)
}

// checkRescue checks that a rescue adds exactly the messages that never reached the standby.
func (c *checker) checkRescue(rescued []*Delivery) {
	copies := map[*Message]int{}
	for _, d := range rescued {
		if d.Final {
			copies[d.Message]++
		}
	}
	for _, m := range c.Messages {
		wasCopied := c.wasStored(m) || slices.ContainsFunc(c.deliveries[m], func(d *Delivery) bool { return d.Branch == c.Last })
		switch {
		case copies[m] > 1 || (copies[m] == 1 && wasCopied):
			c.report(Uniqueness, "the rescue has repeated %v", m)
		case copies[m] == 0 && !wasCopied && c.wasStranded(m):
			c.report(Conservation, "the rescue has missed %v", m)
		}
	}
}

// wasStranded reports whether the superseded primary must have had a message.
func (c *checker) wasStranded(m *Message) bool {
	if m.Branch != c.Last.Parent || !m.isConfirmed() || !IsRescued(m.Queue) {
		return false
	}
	if m.Queue == ops.Stream {
		return c.RetainedBytes == 0
	}
	return !slices.ContainsFunc(c.deliveries[m], func(d *Delivery) bool { return d.Settlement != "" && d.Settlement != ops.Requeue })
}

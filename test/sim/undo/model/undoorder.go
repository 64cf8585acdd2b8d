package model

import (
	"time"

	"warren/test/sim/undo/ops"
)

// checkUndoneFirst requires that a consumer which starts after an undo gets its messages before those that were only
// published, if they have the same priority or key.
func (c *checker) checkUndoneFirst() {
	type line struct {
		consumer *Consumer
		priority int
	}
	firstPublished := map[line]*Delivery{}

	for _, d := range c.Deliveries {
		f := c.originals[d.Message.ID]
		if d.IsCopy || len(f.instances) != 1 || f.deliveries[0] != d || c.hasFault(span(d.Consumer.From, d.At)) {
			continue
		}

		l, stays := line{d.Consumer, d.Message.Priority}, f.instances[0].stays
		switch earlier := firstPublished[l]; {
		case len(stays) == 1 && earlier == nil && !d.Redelivered:
			firstPublished[l] = d
		case earlier != nil && hasReturnedBy(stays, d.Consumer.From) && c.isOnlyConsumer(d):
			c.report(Order, "%v has overtaken %v, which was undone", earlier, d)
			return
		}
	}
}

// hasReturnedBy reports whether a message was certainly removed, and brought back by a time.
func hasReturnedBy(stays []*stay, t time.Duration) bool {
	if len(stays) != 2 || stays[0].until == Never {
		return false
	}

	undo, isCommand := stays[1].cause.(*Command)
	return isCommand && undo.Step.Op == ops.Undo && undo.Entry.Kind != noDestination && stays[1].arrival.To < t
}

// isOnlyConsumer reports whether no other client can have held the message of a delivery.
func (c *checker) isOnlyConsumer(d *Delivery) bool {
	during := span(d.Consumer.From-latency, d.At)
	for _, other := range c.Consumers {
		if other != d.Consumer && other.Queue == d.Consumer.Queue && other.Overlaps(during) {
			return false
		}
	}
	for _, command := range c.Commands {
		if command.Step.Queue == d.Consumer.Queue && command.Overlaps(during) {
			return false
		}
	}
	return true
}

// checkKeys requires that a consumer of a keyed queue never holds two messages of one key, also while an undo adds older ones.
func (c *checker) checkKeys() {
	type line struct {
		consumer *Consumer
		key      int
	}
	latest := map[line]*Delivery{}

	for _, d := range c.Deliveries {
		if !c.Program.ByKey || !ops.IsWorkQueue(d.Consumer.Queue) {
			continue
		}

		l := line{d.Consumer, d.Message.Priority}
		held := latest[l]
		if held != nil && d.At < held.Settled.From && !c.hasFault(span(held.At, d.At)) {
			c.report(Order, "%v has arrived while its consumer held %v, which has the same key", d, held)
			return
		}
		latest[l] = d
	}
}

package model

import (
	"cmp"
	"slices"
	"time"

	"warren/test/sim/timeline"
	"warren/test/sim/undo/ops"
)

// What the broker gives up must be in the trash. All such removals of one kind from one queue share an entry.

func (r *removal) recurs() bool {
	return r.op == ops.Take || r.op == ops.TTL || r.kind == deliveryLimit || r.kind == noDestination || r.kind == noRoom
}

// listGivenUp needs the removals of the commands.
func (c *checker) listGivenUp() {
	commanded := slices.Clone(c.removals)
	for _, r := range commanded {
		if r.op == ops.TTL {
			r.dropsLater = c.mayOutlastTTL(r, commanded)
		}
	}
	for _, r := range commanded {
		if r.op == ops.TTL { // a consumer may hold a message for any time before it expires
			r.To = Never
		}
	}

	for _, consumer := range c.Consumers {
		if c.Program.HasDeliveryLimit && ops.IsWorkQueue(consumer.Queue) {
			c.removals = append(c.removals, &removal{Span: span(consumer.From, c.settled(consumer.To)), queue: consumer.Queue, kind: deliveryLimit})
		}
	}
}

// mayOutlastTTL reports whether a TTL may still have applied when its first message expired.
func (c *checker) mayOutlastTTL(r *removal, all []*removal) bool {
	prolongs := func(other *removal) bool {
		return other != r && (other.op == ops.TTL || other.op == ops.DeleteVHost) && other.Overlaps(r.Span)
	}

	lasted := r.To - r.From + c.timestampError() + c.Clocks.Overall().Early + c.Clocks.Overall().Late
	return lasted >= ops.TTLMs*time.Millisecond || c.hasFault(r.Span) || slices.ContainsFunc(all, prolongs)
}

// handOverOrGiveUp is handOver for a dead letter or a delayed message, which an undo sends on if it had no
// destination, or no room there.
func (c *checker) handOverOrGiveUp(x *instance, from, into string, cause any, arrival timeline.Span) {
	kind := noDestination
	if c.Program.IsDeadFull { // it waits for a consumer
		kind, arrival.To = noRoom, Never
	}

	c.handOver(x, into, cause, arrival)
	if kind == noDestination && !c.isDeleted(into, span(0, arrival.To)) && !c.mayLackDeclarations(arrival) {
		return
	}

	r := &removal{Span: arrival, queue: from, kind: kind}
	x.mayBeLost = x.mayBeLost || c.mayErase(r, from, arrival.From)
	x.mayBeDoubled = x.mayBeDoubled || c.losesDestinationAndLeader(into, arrival)

	for _, undo := range c.commandsOf(ops.Undo) {
		if undo.To < arrival.From || !c.mayHaveCaused(r, undo.Entry) {
			continue
		}

		to, resumed := cmp.Or(undo.Step.ToQueue, into), c.arrivalOf(undo)
		resumed.From = max(resumed.From, arrival.From)
		x.mayBeDoubled = x.mayBeDoubled || c.losesDestinationAndLeader(to, resumed)
		x.passes = append(x.passes, resumed)
		c.enter(x, to, undo, resumed)
	}
}

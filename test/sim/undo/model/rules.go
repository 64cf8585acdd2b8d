package model

import (
	"slices"

	"warren/test/sim/timeline"
	"warren/test/sim/undo/ops"
)

// checkPlaces requires that each delivery came from a queue that can have had the message while its consumer ran.
func (c *checker) checkPlaces(f *family) {
	for _, d := range f.deliveries {
		explains := func(s *stay) bool {
			return s.queue == d.Consumer.Queue && s.span().Overlaps(span(d.Consumer.From, d.At))
		}

		switch {
		case len(f.instances) == 0:
			c.report(Origin, "%v: no publish, or no replay of an acknowledgement, has created it", d)
		case !slices.ContainsFunc(f.instances, func(x *instance) bool { return slices.ContainsFunc(x.stays, explains) }):
			c.report(Removal, "%v: it was removed or elsewhere, and no undo can have brought it there", d)
		}
	}
}

// checkUniqueness requires that no instance is acknowledged twice, or delivered after its acknowledgement.
func (c *checker) checkUniqueness(f *family) {
	if len(f.instances) == 0 || f.mayBeDoubled() {
		return
	}

	for _, d := range f.deliveries {
		acknowledged := 0
		for _, other := range f.deliveries {
			precedes := other.Settled.To < d.Consumer.From || d.Settlement == ops.Ack && c.isSettled(d) && other.At <= d.At
			if other != d && other.Settlement == ops.Ack && c.isSettled(other) && precedes {
				acknowledged++
			}
		}

		if acknowledged >= len(f.instances) {
			c.report(Uniqueness, "%v: it exists %d times at most, and was acknowledged %d times before", d, len(f.instances), acknowledged)
			return
		}
	}
}

// checkRedelivered requires that an instance has redelivered=false only at its first delivery. An undo makes no new
// message, but a replay, a move and a dead letter do.
func (c *checker) checkRedelivered(f *family) {
	if len(f.instances) == 0 || f.mayBeDoubled() {
		return
	}

	for i, d := range f.deliveries {
		if d.Redelivered {
			continue
		}

		// Only two flags that are both false prove that there were two instances.
		fresh, wasDelivered := 0, false
		for _, earlier := range f.deliveries[:i] {
			if f.mayPass(span(earlier.Consumer.From, d.At)) {
				continue
			}
			if !earlier.Redelivered {
				fresh++
			}
			wasDelivered = wasDelivered || earlier.At < d.Consumer.From
		}

		if fresh >= len(f.instances) || wasDelivered && len(f.instances) == 1 {
			c.report(Redelivery, "%v has redelivered=false, but was delivered before", d)
			return
		}
	}
}

func (f *family) mayPass(during timeline.Span) bool {
	return slices.ContainsFunc(f.instances, func(x *instance) bool { return slices.ContainsFunc(x.passes, during.Overlaps) })
}

// checkConservation requires an acknowledgement for each instance that nothing can have erased.
func (c *checker) checkConservation(f *family) {
	required, acknowledged := 0, 0
	for _, x := range f.instances {
		if x.isCertain && !x.mayBeLost {
			required++
		}
	}
	for _, d := range f.deliveries {
		if d.Settlement == ops.Ack {
			acknowledged++
		}
	}

	if c.IsComplete && acknowledged < required {
		c.report(Conservation, "%v is missing after everything was undone: %d were acknowledged, want %d", f, acknowledged, required)
	}
}

// checkOrder requires that one consumer gets the messages of a publisher in their order, if they have one priority and
// have stayed together. The copies of one replay have the order of their originals.
func (c *checker) checkOrder(families []*family) {
	for id, later := range families {
		for _, earlier := range families[later.message.First.ID:id] {
			if !c.stayTogether(earlier, later) {
				continue
			}

			a, b := earlier.deliveries[0], later.deliveries[0]
			isComparable := a.Consumer == b.Consumer && !a.Redelivered && !b.Redelivered
			if isComparable && slices.Index(c.Deliveries, b) < slices.Index(c.Deliveries, a) {
				c.report(Order, "%v has overtaken %v", b, a)
				return
			}
		}
	}
}

func (c *checker) stayTogether(a, b *family) bool {
	isSimple := func(f *family) bool {
		return len(f.instances) == 1 && len(f.deliveries) > 0 && f.instances[0].isCertain && !f.instances[0].mayBeSeparated
	}

	switch {
	case a.message.First != b.message.First || a.message.Priority != b.message.Priority:
		return false
	case !isSimple(a) || !isSimple(b) || a.instances[0].replay != b.instances[0].replay:
		return false
	case !a.isCopy:
		return true
	}

	// Both originals must have been acknowledged from one stay.
	first, second := c.originals[a.message.ID], c.originals[b.message.ID]
	return c.stayTogether(first, second) && len(first.deliveries) == 1 && len(second.deliveries) == 1 &&
		first.deliveries[0].Consumer == second.deliveries[0].Consumer
}

package model

import (
	"slices"
	"time"

	"warren/test/sim/stream/ops"
)

// A nack or reject only returns credit, like an acknowledgement. The exception is a requeue by a Tracked reader: it
// gets the message again, ahead of new ones, and its stored offset does not pass the message.

// redeliveryTime bounds the wait of an idle reader for a redelivery while there is no fault.
const redeliveryTime = time.Second

// checkRedeliveries checks that each redelivery follows a requeue by a Tracked reader. No message is requeued twice.
func (c *checker) checkRedeliveries(index int, r *Reading) {
	for i, again := range r.Redeliveries {
		isCause := func(d Delivery) bool { return d.Requeued && d.Offset == again.Offset && d.ID == again.ID }
		if r.Step.Start != ops.Tracked || r.findRedelivery(again.Offset) != i || !slices.ContainsFunc(r.Deliveries[:again.After], isCause) {
			c.addViolation(Requeue, "%s got an unexpected redelivery of offset %d at %v", r.describe(index), again.Offset, again.At)
		}
	}
}

// checkRequeues checks that a Tracked reader gets a requeued message before any message that needed the credit of
// the requeue, and without waiting for a new message.
func (g *generation) checkRequeues(index int, r *Reading) {
	if r.Step.Start != ops.Tracked {
		return
	}
	idleSince := r.Deliveries[len(r.Deliveries)-1].At
	for _, again := range r.Redeliveries {
		idleSince = max(idleSince, again.At)
	}
	due := idleSince + redeliveryTime
	wasIdle := due < r.EndedAt && r.EndedAt != Never && !g.isDisturbed(Span{From: r.From, To: due})
	for i, d := range r.Deliveries {
		if !d.Requeued {
			continue
		}
		at := r.findRedelivery(d.Offset)
		switch {
		case at >= 0 && r.Redeliveries[at].After > i+r.Step.Credit:
			g.addViolation(Requeue, "%s got new messages ahead of the requeued offset %d", r.describe(index), d.Offset)
		case at < 0 && (wasIdle || len(r.Deliveries) > i+r.Step.Credit) && !g.mayBeRemoved(d.Offset, due):
			g.addViolation(Requeue, "%s requeued offset %d at %v, and did not get it again", r.describe(index), d.Offset, d.At)
		}
	}
}

func (r *Reading) findRedelivery(offset int) int {
	return slices.IndexFunc(r.Redeliveries, func(d Redelivery) bool { return d.Offset == offset })
}

// finishedBelow returns the offset below which all deliveries are finished or exempt. isExempt may be nil.
func (r *Reading) finishedBelow(isExempt func(Delivery) bool) (offset int) {
	for _, d := range r.Deliveries {
		if !d.Finished && (isExempt == nil || !isExempt(d)) {
			break
		}
		offset = d.Offset + 1
	}
	return offset
}

// maxTrackedOffset returns the highest offset that a Tracked reader may have stored. It passes a requeued message
// that retention has removed, which g can rule out only for its own readers.
func (g *generation) maxTrackedOffset(r *Reading) int {
	return r.finishedBelow(func(d Delivery) bool {
		return d.Requeued && r.findRedelivery(d.Offset) < 0 && (!g.contains(r.Span) || g.mayBeRemoved(d.Offset, r.EndedAt))
	})
}

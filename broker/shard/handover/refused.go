package handover

import (
	"container/heap"
	"slices"
	"time"
)

// An at-most-once dead letter must not make its queue grow without bound while a destination stays full.
// It is therefore dropped if the destination still refuses it after RefusedWait, unless it is one of the few
// that may wait without a limit. RabbitMQ drops it at the first refusal.

const (
	// RefusedWait is how long an at-most-once dead letter waits for a full destination, at least.
	RefusedWait = time.Minute
	// RefusedMax is how many of a queue's dead letters may wait longer.
	RefusedMax = 512
	// RefusedOfGroupMax is the same limit for a whole group. Dead letters outlive their queue, so short-lived
	// queues would otherwise accumulate them while the destination stays full.
	RefusedOfGroupMax        = refusedMaxPerGroupFactor * RefusedMax
	refusedMaxPerGroupFactor = 32
)

// handleRefusedDroppable parks or drops an at-most-once dead letter that a full queue has refused.
func (c *Sender) handleRefusedDroppable(x *Transfer) {
	switch {
	case x.countedRefused:
	case c.sourceOf(x.Source).nCountedRefused < c.limits.refused && c.nCountedRefused < refusedMaxPerGroupFactor*c.limits.refused:
		c.updateTransfer(x, func() { x.countedRefused = true })
		c.nCountedRefused++
	case c.isOverdue(x) && c.shard.Lease(): // without the lease, the refusal may be due to a stale term
		c.endTransfer(x, Refused)
		return
	default:
		c.startDeadline(x)
	}
	c.parkForRetry(x)
}

// startDeadline starts the wait of an at-most-once dead letter. The deadline is rounded up, so that
// neighbours can share a bundle.
func (c *Sender) startDeadline(x *Transfer) {
	if x.deadline == 0 && x.isDroppable() {
		x.deadline = time.Since(c.startTime).Truncate(time.Second) + time.Second + c.limits.refusedWait
	}
}

// isOverdue reports whether the next refusal may drop a transfer, or the transfers of a bundle.
func (c *Sender) isOverdue(x *Transfer) bool {
	return x.deadline != 0 && !x.countedRefused && time.Since(c.startTime) >= x.deadline
}

// releaseOverdue sends the overdue transfers of a retry queue for the last time.
func (c *Sender) releaseOverdue(l *retryQueue) {
	var overdue oldestFirst
	l.transfers = slices.DeleteFunc(l.transfers, func(x *Transfer) bool {
		if !c.isOverdue(x) {
			return false
		}
		heap.Push(&overdue, x)
		return true
	})
	heap.Init(&l.transfers)
	for len(overdue) > 0 {
		x := heap.Pop(&overdue).(*Transfer)
		c.countParked(x, -1)
		c.makePending(x)
	}
	c.releaseBundles(l, c.isOverdue)
}

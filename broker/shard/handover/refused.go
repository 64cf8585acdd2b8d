package handover

import (
	"container/heap"
	"slices"
	"sort"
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
	case c.exemptFromDeadline(x):
	case c.isOverdue(x) && len(x.withheld) == 0 && c.shard.Lease(): // without the lease, the refusal may be due to a stale term
		c.endTransfer(x, Refused)
		return
	default:
		c.startDeadline(x)
	}
	c.parkForRetry(x)
}

// exemptFromDeadline lets a dead letter that is not parked wait without a limit, unless too many do. It reports
// whether the dead letter may.
func (c *Sender) exemptFromDeadline(x *Transfer) bool {
	if !x.countedRefused && c.sourceOf(x.Source).nCountedRefused < c.limits.refused && c.nCountedRefused < refusedMaxPerGroupFactor*c.limits.refused {
		c.updateTransfer(x, func() { x.countedRefused = true })
		c.nCountedRefused++
	}
	return x.countedRefused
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

// takeOverdue removes the overdue parked transfers from a retry queue, and returns them oldest first.
func (c *Sender) takeOverdue(l *retryQueue) (overdue []*Transfer) {
	l.transfers = slices.DeleteFunc(l.transfers, func(x *Transfer) bool {
		if !c.isOverdue(x) {
			return false
		}
		c.countParked(x, -1)
		overdue = append(overdue, x)
		return true
	})
	heap.Init(&l.transfers)
	sort.Sort(oldestFirst(overdue))
	return overdue
}

// releaseOverdue sends the overdue transfers of a retry queue for the last time.
func (c *Sender) releaseOverdue(l *retryQueue) {
	for _, x := range c.takeOverdue(l) {
		c.makePending(x)
	}
	c.releaseBundles(l, c.isOverdue)
}

// dropOverdue drops the overdue transfers that wait in line for queues that are all still full, in slices.
func (c *Sender) dropOverdue(l *retryQueue) {
	if c.suspended || !c.shard.Lease() || slices.ContainsFunc(l.targets, c.mayHavePlaces) {
		return
	}
	overdue := c.takeOverdue(l)
	for i := 0; i < len(l.bundles) && len(overdue) < transfersMax; {
		if c.isOverdue(l.bundles[i]) {
			overdue = append(overdue, c.takeFromBundle(l, i))
		} else {
			i++
		}
	}
	for _, x := range overdue {
		switch {
		case x == nil || x.removed:
		case c.exemptFromDeadline(x):
			x.retryQueue = l
			c.park(x, l)
		default:
			c.endTransfer(x, Refused)
		}
	}
	if len(overdue) > 0 {
		c.shard.Flush()
		c.shard.AfterApplied(func() { c.dropOverdue(l) })
	}
}

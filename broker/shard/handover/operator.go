package handover

import (
	"cmp"
	"container/heap"
	"slices"
	"time"

	"warren/broker/route/address"
	"warren/internal/sortby"
	"warren/mq"
)

// This file lets an operator list and drop the transfers of the retry queues.

// dropSliceMax is how many messages one call of DropParked handles.
const dropSliceMax = 1024

// Parked describes the messages of one source that wait for the same queues.
type Parked struct {
	Address  *address.Address // of one of them
	Targets  []mq.QueueID     // empty if they are unroutable
	Messages int
	For      time.Duration // the longest wait under this leader
}

// ListParked returns the waiting messages of a vhost, longest wait first. It does not visit the members of bundles.
func (c *Sender) ListParked(vhost string) (all []Parked) {
	type key struct {
		source     mq.QueueID
		retryQueue *retryQueue
		isMove     bool
	}
	v, now, positions := c.node.View(), time.Since(c.startTime), map[key]int{}
	add := func(x *Transfer, l *retryQueue, messages int) {
		k := key{x.Source, l, x.To != nil}
		at, ok := positions[k]
		if !ok {
			if x.VHost != vhost || v.VHostIsNewer(vhost, x.Source.Source()) {
				return
			}
			at, positions[k] = len(all), len(all)
			all = append(all, Parked{Address: x.Address, Targets: l.targets})
		}
		all[at].Messages += messages
		all[at].For = max(all[at].For, now-cmp.Or(x.blockedAt, c.sourceOf(x.Source).progressAt))
	}
	for x := range c.retriedTransfers {
		add(x, x.retryQueue, 1)
	}
	for _, l := range c.retryQueues {
		for _, b := range l.bundles {
			add(b, l, b.bundle.seqs.Len())
		}
	}
	sortby.Func(all, func(a, b Parked) int { return cmp.Compare(b.For, a.For) })
	return all
}

// retriedTransfers yields the unbundled transfers that are parked, or have left their retry queue for another attempt.
func (c *Sender) retriedTransfers(yield func(*Transfer) bool) {
	for _, s := range c.sources {
		for _, x := range s.transfers {
			if x.retryQueue != nil && !x.ended && !yield(x) {
				return
			}
		}
	}
}

// LastOrder returns the position of the latest transfer in the order in which this Sender has begun them.
func (c *Sender) LastOrder() uint64 { return c.nAdded }

// dropSlice is one call of DropParked.
type dropSlice struct {
	sender    *Sender
	queues    map[mq.QueueID]bool
	lastOrder uint64
	budget    int
	taken     []*Transfer
}

// DropParked ends some of the transfers up to lastOrder that wait only for the given queues, except moves. more is set
// if others may remain: the slice was full, an attempt to send one is in progress, or the Sender is suspended.
func (c *Sender) DropParked(queues map[mq.QueueID]bool, lastOrder uint64) (dropped int, more bool) {
	d := dropSlice{sender: c, queues: queues, lastOrder: lastOrder, budget: dropSliceMax}
	for _, l := range c.retryQueues {
		if d.budget == 0 || l.size() == 0 || !d.covers(l.targets) {
			continue
		}
		if c.suspended {
			return 0, true
		}
		d.takeBundled(l)
		d.takeParked(l)
		for _, id := range l.targets {
			if c.hasLine(id) {
				c.markChanged(c.lines[id])
			}
		}
	}
	for _, x := range d.taken {
		x.retryQueue = nil // its destination has made no progress, so it releases no other transfer
		c.endTransfer(x, Dropped)
	}
	c.shard.Flush()
	return len(d.taken), d.budget == 0 || d.missesAttempt()
}

// covers reports whether the targets that still exist are all named, and there is at least one.
func (d *dropSlice) covers(targets []mq.QueueID) (named bool) {
	for _, id := range targets {
		if !d.queues[id] && !d.sender.node.View().IsDeleted(id) {
			return false
		}
		named = named || d.queues[id]
	}
	return named
}

func (d *dropSlice) selects(x *Transfer) bool {
	return x.To == nil && x.order <= d.lastOrder && (x.Owed == nil || d.covers(x.Owed))
}

func (d *dropSlice) takeParked(l *retryQueue) {
	l.transfers = slices.DeleteFunc(l.transfers, func(x *Transfer) bool {
		if d.budget == 0 || !d.selects(x) {
			return false
		}
		d.budget--
		d.sender.countParked(x, -1)
		if !x.removed {
			d.taken = append(d.taken, x)
		}
		return true
	})
	heap.Init(&l.transfers)
}

func (d *dropSlice) takeBundled(l *retryQueue) {
	for _, b := range l.bundles {
		for d.budget > 0 && b.bundle.seqs.Len() > 0 && b.order <= d.lastOrder {
			if l.openBundles[b.bundleKey()] == b {
				delete(l.openBundles, b.bundleKey())
			}
			d.budget--
			l.nBundled--
			x := d.sender.unbundle(b)
			switch {
			case x == nil:
			case d.selects(x) && !l.hasOtherTargets:
				d.taken = append(d.taken, x)
			default: // it may have other destinations too
				x.retryQueue = l
				d.sender.makePending(x)
			}
		}
	}
	l.bundles = slices.DeleteFunc(l.bundles, func(b *Transfer) bool { return b.bundle.seqs.Len() == 0 })
	sortby.Func(l.bundles, func(a, b *Transfer) int { return cmp.Compare(a.order, b.order) })
}

// missesAttempt reports whether a selected transfer is being sent, or may not have been routed yet. It can be dropped
// only after its refusal.
func (d *dropSlice) missesAttempt() bool {
	for _, pq := range d.sender.pending.lists {
		if d.sender.Blocked(pq.id) > 0 && !pq.last().blocked && pq.transfers[0].order <= d.lastOrder {
			return true
		}
	}
	for x := range d.sender.retriedTransfers {
		if d.covers(x.retryQueue.targets) && d.selects(x) {
			return true
		}
	}
	return false
}

package handover

import (
	"container/heap"
	"slices"

	"warren/broker/route"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// A transfer that has been routed has a ticket, and a transfer with a ticket cannot be bundled (see
// bundle.go). Therefore, once a group has many parked transfers, further transfers to the same queues are not
// given a route. They wait in bundles in the retry queue's backlog, behind its parked transfers, and are
// routed again when they are released.
//
// A transfer with other destinations is sent, so that these get the message. It is then narrowed to the full
// queues, which revokes its ticket, and joins the backlog. Below feature level 15 it is parked instead, and
// only beyond parkedMax does it enter a backlog before it is sent.

const (
	// backlogBundleMax is the size at which a backlog bundle is closed, so that sources are served fairly.
	backlogBundleMax = 1024
	// releasedMax limits the pending transfers released from one backlog. If the destination fills again,
	// each of them is parked.
	releasedMax = 512
	// parkedMax is how many transfers (about 20 MiB) a group parks before it also backlogs those with other
	// destinations.
	parkedMax = 32768
)

// backlog is the bundled part of a retry queue.
type backlog struct {
	bundles         oldestFirst
	openBundles     map[bundleKey]*Transfer // bundles that accept more transfers
	nBundled        int                     // number of transfers in bundles
	nReleased       int                     // number of transfers released from the backlog that are still pending
	hasOtherTargets bool                    // some of its transfers may be for queues that the retry queue does not list
}

// mustBacklog reports whether a transfer for l's destination must wait in l's backlog.
func (c *Sender) mustBacklog(x *Transfer, l *retryQueue) bool {
	return l != nil && x.canBundle() && (l.nBundled > 0 || c.nParked >= c.limits.transfers)
}

// WasRefused reports whether a message's handover waits only for queues that have refused it, or that have refused
// the messages before it.
func (c *Sender) WasRefused(id mq.QueueID, seq mq.Seq) bool {
	if x := c.Lookup(id, seq); x != nil {
		return x.refusals > 0 || x.Narrowed
	}
	for _, l := range c.retryQueues {
		for _, b := range slices.Backward(l.bundles) {
			if l.unroutableIndex == 0 && b.Source == id && b.bundle.seqs.contains(seq) {
				return true
			}
		}
	}
	return false
}

// tryBacklog adds a routed transfer to a backlog if necessary, and reports whether it did.
func (c *Sender) tryBacklog(x *Transfer, targets []route.Target) bool {
	l := c.backlogFor(x, targets)
	if l == nil {
		return false
	}
	c.clearInFlight(x)
	c.setRetryQueue(x, l)
	c.addToBacklog(x, l)
	return true
}

// backlogFor returns the retry queue in whose backlog x must wait, or nil.
func (c *Sender) backlogFor(x *Transfer, targets []route.Target) *retryQueue {
	if x.waitsInLine && len(c.lines) > 0 {
		queues := slices.Sorted(slices.Values((&route.Parcel{Targets: targets}).Queues()))
		if slices.ContainsFunc(queues, c.hasLine) {
			return c.backlogInLine(x, queues)
		}
	}
	if len(c.retryQueueByTarget) == 0 || c.isOverdue(x) {
		return nil
	}
	for _, to := range targets {
		for _, id := range to.Queues {
			if l := c.retryQueueByTarget[id]; c.mustBacklog(x, l) && l != x.retryQueue && len(l.transfers) > 0 && (c.nParked >= parkedMax || l.coversAll(targets)) {
				l.hasOtherTargets = l.hasOtherTargets || !l.coversAll(targets)
				return l
			}
		}
	}
	return nil
}

// backlogInLine is backlogFor for a transfer to queues of which some have a line.
func (c *Sender) backlogInLine(x *Transfer, queues []mq.QueueID) *retryQueue {
	if slices.ContainsFunc(queues, func(id mq.QueueID) bool { return !c.hasLine(id) || c.lines[id].active[x] }) {
		return nil
	}
	l := c.retryQueueFor(x, queues)
	if !c.mustBacklog(x, l) {
		return nil
	}
	return l
}

// coversAll reports whether l waits for every queue in targets.
func (l *retryQueue) coversAll(targets []route.Target) bool {
	return !slices.ContainsFunc(targets, func(to route.Target) bool {
		return slices.ContainsFunc(to.Queues, func(id mq.QueueID) bool { return !slices.Contains(l.targets, id) })
	})
}

func (c *Sender) addToBacklog(x *Transfer, l *retryQueue) {
	c.markBlocked(x)
	c.startDeadline(x)
	key := x.bundleKey()
	b := l.openBundles[key]
	if !b.accepts(x) || x.order < b.bundle.lastOrder() || b.bundle.seqs.Len() >= backlogBundleMax {
		if l.openBundles == nil {
			l.openBundles = map[bundleKey]*Transfer{}
		}
		b = c.newBundle(x)
		l.openBundles[key] = b
		heap.Push(&l.bundles, b)
	}
	c.unregister(x)
	c.addToBundle(b, x)
	l.nBundled++
}

// releaseBacklog makes the first n transfers of a backlog pending again.
func (c *Sender) releaseBacklog(l *retryQueue, n int) {
	for n > 0 && l.nBundled > 0 && l.nReleased < releasedMax {
		x := c.popBacklog(l)
		if x != nil {
			x.retryQueue, x.fromBacklog = l, l
			l.nReleased++
			c.makePending(x)
			n--
		}
	}
}

// popBacklog removes the oldest transfer from a backlog. It returns nil if its message was removed.
func (c *Sender) popBacklog(l *retryQueue) *Transfer { return c.takeFromBundle(l, 0) }

// takeFromBundle is like popBacklog, for the bundle at index i.
func (c *Sender) takeFromBundle(l *retryQueue, i int) *Transfer {
	b := l.bundles[i]
	if l.openBundles[b.bundleKey()] == b {
		delete(l.openBundles, b.bundleKey())
	}
	x := c.unbundle(b)
	l.nBundled--
	if b.bundle.seqs.Len() == 0 {
		heap.Remove(&l.bundles, i)
	} else {
		heap.Fix(&l.bundles, i)
	}
	return x
}

// releaseBundles makes the bundles of a backlog that match pending again.
func (c *Sender) releaseBundles(l *retryQueue, match func(*Transfer) bool) {
	l.bundles = slices.DeleteFunc(l.bundles, func(b *Transfer) bool {
		if !match(b) {
			return false
		}
		if key := b.bundleKey(); l.openBundles[key] == b {
			delete(l.openBundles, key)
		}
		l.nBundled -= b.bundle.seqs.Len()
		c.makePending(b)
		return true
	})
	heap.Init(&l.bundles)
}

// shouldNarrow reports whether a transfer that some queues have refused should join l's backlog. Revoking its
// ticket is safe only if no other leader has sent the message, and this one knows the result of each queue.
func (c *Sender) shouldNarrow(x *Transfer, l *retryQueue) bool {
	return x.partlyDelivered && x.Recorded && x.To == nil && !x.maybeReceived && !x.countedRefused && x.retryQueue != l &&
		(l.inLine || len(l.transfers) > 0) && (l.nBundled > 0 || c.nParked >= c.limits.transfers) && c.node.View().Level() >= meta.LevelClosing
}

// narrow proposes a queue.Narrow. It first waits until the earlier proposals have succeeded: a repetition of
// the transfer's Route would otherwise apply to the narrowed record, and restore the full list of queues.
func (c *Sender) narrow(x *Transfer) {
	to := *x.Address
	to.Narrowed = true
	op := &queue.HandoverOp{Stage: queue.Narrow, Queue: x.Source, Seqs: []mq.Seq{x.Seq}, Ticket: x.Ticket, Address: to.Append(nil, x.Owed)}
	x.Address, x.ended = &to, true
	c.nEnded++
	c.shard.AfterApplied(func() { c.shard.Propose(queue.AppendHandover(nil, op)) })
}

func (c *Sender) applyNarrowed(x *Transfer) {
	c.tickets.remove(x.Ticket, x.Owed)
	x.Ticket, x.ended = 0, false
	c.nEnded--
	c.addToBacklog(x, c.retryQueueFor(x, x.Owed))
	c.wake()
}

func (x *Transfer) uncountReleased() {
	if x.fromBacklog != nil {
		x.fromBacklog.nReleased--
		x.fromBacklog = nil
	}
}

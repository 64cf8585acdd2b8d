package handover

import (
	"slices"

	"warren/broker/route"
	"warren/mq"
)

// A transfer that has been routed has a ticket, and a transfer with a ticket cannot be bundled (see
// bundle.go). Therefore, once a group has many parked transfers, further transfers to the same queues are not
// given a route. They wait in bundles in the retry queue's backlog, behind its parked transfers, and are
// routed again when they are released. This also delays them for their other destinations, so a transfer with
// other destinations goes to a backlog only when memory requires it.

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
	bundles     []*Transfer             // oldest first
	openBundles map[bundleKey]*Transfer // bundles that accept more transfers
	nBundled    int                     // number of transfers in bundles
	nReleased   int                     // number of transfers released from the backlog that are still pending
}

// mustBacklog reports whether a transfer for l's destination must wait in l's backlog.
func (c *Sender) mustBacklog(x *Transfer, l *retryQueue) bool {
	return l != nil && x.canBundle() && (l.nBundled > 0 || c.nParked >= c.limits.transfers)
}

// backlogFor returns the retry queue in whose backlog x must wait, or nil. Droppable transfers are limited by
// RefusedMax instead.
func (c *Sender) backlogFor(x *Transfer, targets []route.Target) *retryQueue {
	if len(c.retryQueueByTarget) == 0 || x.isDroppable() {
		return nil
	}
	for _, to := range targets {
		for _, id := range to.Queues {
			if l := c.retryQueueByTarget[id]; c.mustBacklog(x, l) && l != x.retryQueue && len(l.transfers) > 0 && (c.nParked >= parkedMax || l.coversAll(targets)) {
				return l
			}
		}
	}
	return nil
}

// coversAll reports whether l waits for every queue in targets.
func (l *retryQueue) coversAll(targets []route.Target) bool {
	return !slices.ContainsFunc(targets, func(to route.Target) bool {
		return slices.ContainsFunc(to.Queues, func(id mq.QueueID) bool { return !slices.Contains(l.targets, id) })
	})
}

func (c *Sender) addToBacklog(x *Transfer, l *retryQueue) {
	c.markBlocked(x)
	key := x.bundleKey()
	b := l.openBundles[key]
	if b == nil || len(b.seqs) >= backlogBundleMax {
		if l.openBundles == nil {
			l.openBundles = map[bundleKey]*Transfer{}
		}
		b = c.newBundle(x)
		l.openBundles[key], l.bundles = b, append(l.bundles, b)
	}
	c.unregister(x)
	c.addToBundle(b, x)
	l.nBundled++
}

// releaseBacklog makes the first n transfers of a backlog pending again.
func (c *Sender) releaseBacklog(l *retryQueue, n int) {
	for n > 0 && l.nBundled > 0 && l.nReleased < releasedMax {
		b := l.bundles[0]
		if key := b.bundleKey(); l.openBundles[key] == b {
			delete(l.openBundles, key)
		}
		x := c.unbundle(b)
		l.nBundled--
		if len(b.seqs) == 0 {
			l.bundles = slices.Delete(l.bundles, 0, 1)
		}
		if x != nil {
			x.retryQueue, x.fromBacklog = l, l
			l.nReleased++
			c.makePending(x)
			n--
		}
	}
}

func (c *Sender) releaseWholeBacklog(l *retryQueue) {
	for _, b := range l.bundles {
		c.makePending(b)
	}
	l.bundles, l.openBundles, l.nBundled = nil, nil, 0
}

func (x *Transfer) uncountReleased() {
	if x.fromBacklog != nil {
		x.fromBacklog.nReleased--
		x.fromBacklog = nil
	}
}

package handover

import (
	"slices"

	"warren/broker/route"
	"warren/mq"
)

// A routed letter has a ticket and a place in the ledger, and so cannot be bundled. Once a group has many
// parked letters, further ones for the same queues therefore get no route: they wait in bundles on the
// lot's shelf, behind its parked letters, and are routed again when they are released. That also delays them
// for their other queues, so a letter with other queues is shelved only when memory leaves no choice.

const (
	// backlogBundleMax is the size at which a bundle on a shelf is closed, so that sources take turns.
	backlogBundleMax = 1024
	// releasedMax bounds the letters of a lot that have left its shelf and are pending. If the
	// destination fills again, each of them is parked.
	releasedMax = 512
	// parkedMax is how many letters, about 20 MiB, a group parks before it shelves those that have other queues too.
	parkedMax = 32768
)

// backlog is the part of a lot that is bundled.
type backlog struct {
	bundles  []*Letter             // oldest first
	open     map[bundleKey]*Letter // those that take more letters
	bundled  int                   // letters in bundles
	released int
}

// mustBacklog reports whether a letter for the destination of l has to wait on its shelf.
func (c *Courier) mustBacklog(x *Letter, l *retryQueue) bool {
	return l != nil && x.canBundle() && (l.bundled > 0 || c.parked >= c.limits.transfers)
}

// backlogFor returns the lot on whose shelf a letter has to wait for one of its queues, or nil. Letters that
// may be dropped are bounded by RefusedMax instead.
func (c *Courier) backlogFor(x *Letter, targets []route.Target) *retryQueue {
	if len(c.refusing) == 0 || x.droppable() {
		return nil
	}
	for _, to := range targets {
		for _, id := range to.Queues {
			if l := c.refusing[id]; c.mustBacklog(x, l) && l != x.retryQueue && len(l.transfers) > 0 && (c.parked >= parkedMax || l.coversAll(targets)) {
				return l
			}
		}
	}
	return nil
}

// coversAll reports whether the lot waits for every queue of targets.
func (l *retryQueue) coversAll(targets []route.Target) bool {
	return !slices.ContainsFunc(targets, func(to route.Target) bool {
		return slices.ContainsFunc(to.Queues, func(id mq.QueueID) bool { return !slices.Contains(l.targets, id) })
	})
}

// addToBacklog moves a letter that is not in flight into a bundle of l.
func (c *Courier) addToBacklog(x *Letter, l *retryQueue) {
	c.block(x)
	key := x.bundleKey()
	b := l.open[key]
	if b == nil || len(b.seqs) >= backlogBundleMax {
		if l.open == nil {
			l.open = map[bundleKey]*Letter{}
		}
		b = c.newBundle(x)
		l.open[key], l.bundles = b, append(l.bundles, b)
	}
	c.unregister(x)
	c.addToBundle(b, x)
	l.bundled++
}

// releaseBacklog makes the first n letters of a shelf pending again.
func (c *Courier) releaseBacklog(l *retryQueue, n int) {
	for n > 0 && l.bundled > 0 && l.released < releasedMax {
		b := l.bundles[0]
		if key := b.bundleKey(); l.open[key] == b {
			delete(l.open, key)
		}
		x := c.unbundle(b)
		if l.bundled--; len(b.seqs) == 0 {
			l.bundles = slices.Delete(l.bundles, 0, 1)
		}
		if x != nil {
			x.retryQueue, x.fromBacklog = l, l
			l.released++
			c.resume(x)
			n--
		}
	}
}

// releaseWholeBacklog makes all bundles of a shelf pending again.
func (c *Courier) releaseWholeBacklog(l *retryQueue) {
	for _, b := range l.bundles {
		c.resume(b)
	}
	l.bundles, l.open, l.bundled = nil, nil, 0
}

// leavePending tells a letter's lot that the letter is no longer pending.
func (x *Letter) leavePending() {
	if x.fromBacklog != nil {
		x.fromBacklog.released--
		x.fromBacklog = nil
	}
}

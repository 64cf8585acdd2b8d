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
	// shelfBundleMax is the size at which a bundle on a shelf is closed, so that sources take turns.
	shelfBundleMax = 1024
	// unshelvedMax bounds the letters of a lot that have left its shelf and are pending. If the
	// destination fills again, each of them is parked.
	unshelvedMax = 512
	// parkedMax is how many letters, about 20 MiB, a group parks before it shelves those that have other queues too.
	parkedMax = 32768
)

// shelf is the part of a lot that is bundled.
type shelf struct {
	bundles   []*Letter             // oldest first
	open      map[bundleKey]*Letter // those that take more letters
	shelved   int                   // letters in bundles
	unshelved int
}

// mustShelve reports whether a letter for the destination of l has to wait on its shelf.
func (c *Courier) mustShelve(x *Letter, l *lot) bool {
	return l != nil && x.canBundle() && (l.shelved > 0 || c.parked >= c.limits.letters)
}

// refusingLot returns the lot on whose shelf a letter has to wait for one of its queues, or nil. Letters that
// may be dropped are bounded by RefusedMax instead.
func (c *Courier) refusingLot(x *Letter, targets []route.Target) *lot {
	if len(c.refusing) == 0 || x.droppable() {
		return nil
	}
	for _, to := range targets {
		for _, id := range to.Queues {
			if l := c.refusing[id]; c.mustShelve(x, l) && l != x.lot && len(l.letters) > 0 && (c.parked >= parkedMax || l.isOwedAll(targets)) {
				return l
			}
		}
	}
	return nil
}

// isOwedAll reports whether the lot waits for every queue of targets.
func (l *lot) isOwedAll(targets []route.Target) bool {
	return !slices.ContainsFunc(targets, func(to route.Target) bool {
		return slices.ContainsFunc(to.Queues, func(id mq.QueueID) bool { return !slices.Contains(l.owed, id) })
	})
}

// shelve moves a letter that is not in flight into a bundle of l.
func (c *Courier) shelve(x *Letter, l *lot) {
	c.block(x)
	key := x.bundleKey()
	b := l.open[key]
	if b == nil || len(b.seqs) >= shelfBundleMax {
		if l.open == nil {
			l.open = map[bundleKey]*Letter{}
		}
		b = c.newBundle(x)
		l.open[key], l.bundles = b, append(l.bundles, b)
	}
	c.unregister(x)
	c.bundle(b, x)
	l.shelved++
}

// unshelve makes the first n letters of a shelf pending again.
func (c *Courier) unshelve(l *lot, n int) {
	for n > 0 && l.shelved > 0 && l.unshelved < unshelvedMax {
		b := l.bundles[0]
		if key := b.bundleKey(); l.open[key] == b {
			delete(l.open, key)
		}
		x := c.unbundle(b)
		if l.shelved--; len(b.seqs) == 0 {
			l.bundles = slices.Delete(l.bundles, 0, 1)
		}
		if x != nil {
			x.lot, x.unshelved = l, l
			l.unshelved++
			c.resume(x)
			n--
		}
	}
}

// unshelveAll makes all bundles of a shelf pending again.
func (c *Courier) unshelveAll(l *lot) {
	for _, b := range l.bundles {
		c.resume(b)
	}
	l.bundles, l.open, l.shelved = nil, nil, 0
}

// leavePending tells a letter's lot that the letter is no longer pending.
func (x *Letter) leavePending() {
	if x.unshelved != nil {
		x.unshelved.unshelved--
		x.unshelved = nil
	}
}

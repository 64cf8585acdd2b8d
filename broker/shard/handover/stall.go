package handover

import "time"

// Letters for a group without a leader wait in this node's outbox, which keeps their order. So that
// they do not keep the room and the account from all other letters, they stop counting there, and
// have a bound of their own for the whole node. Beyond it, their lists are paused. Letters without a
// ticket keep counting as in flight: see Courier.room.

const (
	// stallAfter is how long a letter is unanswered before it is stalled: longer than a failover takes.
	stallAfter         = 3 * time.Second
	stallCheckInterval = time.Second
	// stalledBytesMax bounds the stalled letters of a node, unless its account is smaller.
	stalledBytesMax = 64 << 20
)

// stalls are the letters that wait for a group that does not answer.
type stalls struct {
	transfers map[uint64]stalled // by tag
	watched   bool               // a timer looks for more
}

type stalled struct {
	transfer *Letter
	bytes    int
	// overdue: it was unanswered for stallAfter. Others are stalled because they follow such a
	// letter, and say nothing about their group: under steady load one is always unanswered.
	overdue bool
}

func (c *Courier) stalledBytesMax() int {
	return int(min(int64(c.limits.stalledBytes), c.transit.Account.Limit()))
}

// stall takes a letter that is sent out of the account and, if it has a ticket, out of those in flight.
func (c *Courier) stall(x *Letter, overdue bool) {
	if !x.Recorded {
		c.reserved.adjust(-x.reserved)
		x.reserved = 0
		return
	}
	delete(c.inFlight, x.tag)
	c.stalls.transfers[x.tag] = stalled{x, x.bytes, overdue}
	c.transit.countStalled(c.stalls.transfers[x.tag], 1)
	c.charge(x, 0)
	c.block(x)
	c.wake()
}

// unstall forgets a stalled letter, if the tag has one.
func (c *Courier) unstall(tag uint64) {
	if x, ok := c.stalls.transfers[tag]; ok {
		delete(c.stalls.transfers, tag)
		c.transit.countStalled(x, -1)
	}
}

// watchStalls looks for letters to stall, as long as any is in flight.
func (c *Courier) watchStalls() {
	if c.stalls.watched || len(c.inFlight) == 0 {
		return
	}
	c.stalls.watched = true
	c.after(stallCheckInterval, func() {
		overdue := false
		for _, x := range c.inFlight {
			if !x.sent.IsZero() && time.Since(x.sent) >= stallAfter {
				overdue = true
				c.stall(x, true)
			}
		}
		if overdue && !c.hasCapacity() { // messages that were read ahead would keep the account
			for id, pq := range c.pending.lists {
				c.dropReads(pq)
				c.pending.schedule(id)
			}
		}
		c.stalls.watched = false
		c.watchStalls()
		c.shard.Flush()
	})
}

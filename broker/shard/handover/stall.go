package handover

import "time"

// Transfers to a group without a leader wait in this node's outbox, which keeps their order. To keep them
// from blocking all other transfers, they are marked as stalled: they stop counting against the in-flight
// limit and the memory account, and count against a separate node-wide limit. Later transfers for the group
// are diverted (divert.go). Transfers that are not recorded still count as in flight; see Sender.hasCapacity.

const (
	// stallAfter is how long a transfer may be unconfirmed before it is stalled.
	stallAfter         = 500 * time.Millisecond
	stallCheckInterval = 100 * time.Millisecond
	// moveBlockedAfter is how long a move may be stalled before it is reported as blocked. It exceeds the
	// duration of a failover.
	moveBlockedAfter = 3 * time.Second
	// stalledBytesMax limits the stalled transfers of a node, unless its account is smaller.
	stalledBytesMax = 64 << 20
)

// stalls holds the transfers that wait for an unresponsive group.
type stalls struct {
	transfers    map[uint64]stalledTransfer // by tag
	timerRunning bool                       // the timer of watchStalls is running
}

type stalledTransfer struct {
	transfer *Transfer
	bytes    int
}

func (c *Sender) stalledBytesMax() int {
	return int(min(int64(c.limits.stalledBytes), c.transit.Account.Share()))
}

// stall removes a sent transfer from the account and, if it has a ticket, from the in-flight set.
//
// overdue is set if the transfer was unconfirmed for stallAfter. Other transfers are stalled only because they follow
// an overdue one. Those do not mark their group as unresponsive, because under steady load some transfer is always
// unconfirmed, and the mark would never be cleared.
func (c *Sender) stall(x *Transfer, overdue bool) {
	if !x.Recorded {
		c.reservation.adjust(-x.reservedBytes)
		x.reservedBytes = 0
		return
	}
	delete(c.inFlight, x.tag)
	c.stalls.transfers[x.tag] = stalledTransfer{x, x.bytes}
	c.transit.countStalledBytes(x.bytes)
	if x.awaited == nil { // the result of its only target ends the stall
		x.awaited = c.transit.awaitTargets(x.parcel.Targets)
	}
	x.awaited.setOverdue(overdue)
	c.charge(x, 0)
	c.wake()
	if x.To == nil {
		c.markBlocked(x)
		return
	}
	tag := x.tag
	c.after(moveBlockedAfter, func() {
		if x.tag == tag {
			c.markBlocked(x)
			c.shard.Flush()
		}
	})
}

func (c *Sender) unstall(tag uint64) {
	if x, ok := c.stalls.transfers[tag]; ok {
		delete(c.stalls.transfers, tag)
		c.transit.countStalledBytes(-x.bytes)
		x.transfer.awaited.setOverdue(false)
	}
}

// watchStalls periodically stalls overdue transfers while any are in flight.
func (c *Sender) watchStalls() {
	if c.stalls.timerRunning || len(c.inFlight) == 0 {
		return
	}
	c.stalls.timerRunning = true
	c.after(stallCheckInterval, func() {
		overdue := false
		for _, x := range c.inFlight {
			if !x.sentAt.IsZero() && time.Since(x.sentAt) >= stallAfter {
				overdue = true
				c.stall(x, true)
			}
		}
		if overdue && !c.hasCapacity() { // read-ahead messages would keep the account full
			for id := range c.sources {
				c.pending.eachOf(id, func(pq *pendingList) {
					c.dropReads(pq)
					c.pending.schedule(pq)
				})
			}
		}
		c.stalls.timerRunning = false
		c.watchStalls()
		if overdue {
			c.shard.Flush()
		}
	})
}

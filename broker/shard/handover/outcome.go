package handover

import (
	"slices"

	"warren/broker/route"
	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/mq"
)

// moveRefusalsMax is the number of refusals after which a move is given up.
const moveRefusalsMax = 3

// ConfirmParcel implements route.ParcelConfirmer.
func (c *Sender) ConfirmParcel(r route.ParcelResult) {
	c.mu.Lock()
	c.results = append(c.results, r)
	c.mu.Unlock()
	c.signal()
}

func (c *Sender) processResults() {
	if c.suspended {
		return
	}
	c.mu.Lock()
	results := c.results
	c.results = nil
	c.mu.Unlock()
	nStalled := len(c.stalls.transfers)
	for i := range results {
		x := c.inFlight[results[i].Tag]
		if x == nil {
			x = c.stalls.transfers[results[i].Tag].transfer
		}
		c.clearInFlight(x)
		c.deactivate(x)
		if !x.removed {
			c.handleResult(x, &results[i])
		}
	}
	if len(c.stalls.transfers) < nStalled {
		c.resumePaused()
	}
	if len(results) > 0 {
		c.shard.Flush()
	}
}

func (c *Sender) handleResult(x *Transfer, r *route.ParcelResult) {
	r.Owed = append(r.Owed, x.withheld...)
	for i := 0; i < len(r.Full) && x.waitsInLine; i++ {
		c.ensureLine(r.Full[i])
	}
	x.partlyDelivered = x.partlyDelivered || len(r.Owed) > 0 && len(r.Owed) < len(x.Owed)
	x.maybeReceived = x.maybeReceived || r.Unknown || r.MaybeBuried && c.mayHaveBuried(x, r.Full)
	slices.Sort(r.Owed) // transfers for the same queues share a retry queue
	c.setRemaining(x, r.Owed)
	switch {
	case len(r.Owed) == 0:
		c.endTransfer(x, Arrived)
	case r.Unknown:
		x.unconfirmedQueues = slices.Concat(x.unconfirmedQueues, x.Owed)
		c.parkForRetry(x)
	default:
		c.handleRefusal(x, r.Full)
	}
}

// mayHaveBuried reports whether an untyped refusal, below feature level 15, may mean that one of the queues
// has buried the message. If the metadata have changed since the routing, the queues' rules are unknown.
func (c *Sender) mayHaveBuried(x *Transfer, queues []mq.QueueID) bool {
	v := c.node.View()
	return v.Index() != x.routedIndex || slices.ContainsFunc(queues, func(id mq.QueueID) bool {
		q := v.QueueByID(id)
		return q == nil || arguments.RulesOf(q).DeadLetterRefused
	})
}

// handleRefusal handles a transfer that its remaining queues did not store. Those that are not full are being
// deleted or relocated, which a later attempt finds in the metadata.
func (c *Sender) handleRefusal(x *Transfer, full []mq.QueueID) {
	x.refusals++
	x.unconfirmedQueues = slices.DeleteFunc(slices.Clone(x.unconfirmedQueues), func(id mq.QueueID) bool { return slices.Contains(full, id) })
	switch {
	case x.To != nil && x.refusals < moveRefusalsMax:
		c.after(retryMin<<(x.refusals-1), func() { c.makePending(x) })
	case x.Why == address.Copied && x.partlyDelivered:
		c.endTransfer(x, Arrived) // copied to the queues that had capacity
	case x.Why == address.Copied, x.Why == address.Moved && !x.partlyDelivered && !x.maybeReceived:
		// A deposed leader's parcel can arrive as long as its node lives, so a message that may still be in
		// transit is not restored.
		c.endTransfer(x, Refused)
	case x.isDroppable() && len(full)+len(x.withheld) > 0:
		c.handleRefusedDroppable(x)
	default:
		c.parkForRetry(x)
	}
}

func (c *Sender) handleUnroutable(x *Transfer, wait bool, index uint64) {
	c.clearInFlight(x)
	c.deactivate(x)
	switch {
	case x.partlyDelivered:
		c.endTransfer(x, Arrived) // the remaining queues were deleted
	case wait:
		c.parkUnroutable(x, index)
	default:
		c.endTransfer(x, Unroutable)
	}
}

func (c *Sender) endTransfer(x *Transfer, outcome Outcome) {
	if x.Why != address.Copied {
		x.ended = true
		c.nEnded++
	}
	if x.retryQueue != nil && outcome != Refused {
		c.releaseParked(x.retryQueue, 2)
	}
	c.shard.Ended(x, outcome)
}

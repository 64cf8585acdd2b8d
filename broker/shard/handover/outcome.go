package handover

import (
	"slices"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/mq"
)

const (
	// RefusedMax is how many dead letters of one queue may wait for a full destination. Further ones are
	// dropped unless the strategy is at-least-once. RabbitMQ drops all of them.
	RefusedMax = 512
	// RefusedOfGroupMax is the same limit for a whole group. Dead letters outlive their queue, so short-lived
	// queues would otherwise accumulate them while the destination stays full.
	RefusedOfGroupMax = refusingQueues * RefusedMax
	refusingQueues    = 32
	// moveRefusals is the number of refusals after which a move is given up.
	moveRefusals = 3
)

// result is the outcome of a parcel. remaining is set if only some of its queues accepted it.
type result struct {
	tag       uint64
	outcome   mq.Outcome
	remaining []mq.QueueID
}

// Confirm implements route.ParcelConfirmer.
func (c *Sender) Confirm(tag uint64, o mq.Outcome) { c.Owed(tag, o, nil) }

// Owed implements route.ParcelConfirmer.
func (c *Sender) Owed(tag uint64, o mq.Outcome, remaining []mq.QueueID) {
	c.mu.Lock()
	c.results = append(c.results, result{tag, o, remaining})
	c.mu.Unlock()
	c.signal()
}

func (c *Sender) processResults() {
	c.mu.Lock()
	results := c.results
	c.results = nil
	c.mu.Unlock()
	for _, a := range results {
		x := c.inFlight[a.tag]
		if x == nil {
			x = c.stalls.transfers[a.tag].transfer
		}
		c.clearInFlight(x)
		if !x.gone {
			c.handleResult(x, a)
		}
	}
	if len(results) > 0 {
		c.shard.Flush()
	}
}

func (c *Sender) handleResult(x *Transfer, a result) {
	if len(a.remaining) > 0 {
		x.partial = true
		c.setRemaining(x, a.remaining)
	}
	switch a.outcome {
	case mq.Confirmed:
		c.setRemaining(x, nil)
		c.end(x, Arrived)
	case mq.Refused:
		c.handleRefusal(x)
	default: // a node has ended
		x.maybeReceived, x.unconfirmed = true, slices.Concat(x.unconfirmed, x.Owed)
		c.parkForRetry(x)
	}
}

// handleRefusal handles a transfer that a full queue has refused.
func (c *Sender) handleRefusal(x *Transfer) {
	x.refusals++
	x.unconfirmed = slices.DeleteFunc(slices.Clone(x.unconfirmed), func(id mq.QueueID) bool { return slices.Contains(x.Owed, id) })
	c.markIfMaybeDeadLettered(x)
	switch {
	case x.To != nil && x.refusals < moveRefusals:
		c.after(retryMin<<(x.refusals-1), func() { c.resume(x) })
	case x.Why == address.Copied && x.partial:
		c.end(x, Arrived) // copied to the queues that had capacity
	case x.Why == address.Copied, x.Why == address.Moved && !x.partial && !x.maybeReceived:
		// A deposed leader's parcel can arrive as long as its node lives, so a message that may still be in
		// transit is not restored.
		c.end(x, Refused)
	case !x.droppable(), x.countedRefused:
		c.parkForRetry(x)
	case (c.sourceOf(x.Source).countedRefused >= c.limits.refused || c.nCountedRefused >= refusingQueues*c.limits.refused) && c.shard.Lease(): // without the lease, the refusal may be due to a stale term
		c.end(x, Refused)
	default:
		c.update(x, func() { x.countedRefused = true })
		c.nCountedRefused++
		c.parkForRetry(x)
	}
}

// markIfMaybeDeadLettered sets maybeReceived for a move if a destination has reject-publish-dlx: a refusal
// may have dead-lettered the message, which only the next attempt reveals. A policy can change during an
// attempt, so this is called both when the attempt starts and when it is refused.
func (c *Sender) markIfMaybeDeadLettered(x *Transfer) {
	x.maybeReceived = x.maybeReceived || x.Why == address.Moved && slices.ContainsFunc(x.Owed, c.deadLettersRefused)
}

// deadLettersRefused reports whether a queue dead-letters the messages that it refuses.
func (c *Sender) deadLettersRefused(id mq.QueueID) bool {
	q := c.node.View().QueueByID(id)
	return q != nil && arguments.RulesOf(q).DeadLetterRefused
}

// handleUnroutable handles a transfer that has no destination in the metadata at index.
func (c *Sender) handleUnroutable(x *Transfer, wait bool, index uint64) {
	c.clearInFlight(x)
	switch {
	case x.partial:
		c.end(x, Arrived) // the remaining queues were deleted
	case wait:
		c.parkUnroutable(x, index)
	default:
		c.end(x, Unroutable)
	}
}

func (c *Sender) end(x *Transfer, how Outcome) {
	if x.Why != address.Copied {
		x.ended = true
		c.nEnded++
	}
	if x.retryQueue != nil {
		c.release(x.retryQueue, 2)
	}
	c.shard.Ended(x, how)
}

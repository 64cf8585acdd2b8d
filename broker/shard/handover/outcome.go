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
	RefusedOfGroupMax        = refusedMaxPerGroupFactor * RefusedMax
	refusedMaxPerGroupFactor = 32
	// moveRefusalsMax is the number of refusals after which a move is given up.
	moveRefusalsMax = 3
)

// result is the outcome of sending a parcel (a routed message). If only some of its queues accepted it,
// remaining lists the others.
type result struct {
	tag       uint64
	outcome   mq.Outcome
	remaining []mq.QueueID
}

// Confirm implements route.ParcelConfirmer.
func (c *Sender) Confirm(tag uint64, o mq.Outcome) { c.Owed(tag, o, nil) }

// Owed implements route.ParcelConfirmer. It reports an outcome together with the queues that have not
// accepted the message.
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
	for _, res := range results {
		x := c.inFlight[res.tag]
		if x == nil {
			x = c.stalls.transfers[res.tag].transfer
		}
		c.clearInFlight(x)
		if !x.removed {
			c.handleResult(x, res)
		}
	}
	if len(results) > 0 {
		c.shard.Flush()
	}
}

func (c *Sender) handleResult(x *Transfer, res result) {
	if len(res.remaining) > 0 {
		x.partlyDelivered = true
		c.setRemaining(x, res.remaining)
	}
	switch res.outcome {
	case mq.Confirmed:
		c.setRemaining(x, nil)
		c.endTransfer(x, Arrived)
	case mq.Refused:
		c.handleRefusal(x)
	default: // the outcome is unknown, because a destination's node has ended
		x.maybeReceived, x.unconfirmedQueues = true, slices.Concat(x.unconfirmedQueues, x.Owed)
		c.parkForRetry(x)
	}
}

func (c *Sender) handleRefusal(x *Transfer) {
	x.refusals++
	x.unconfirmedQueues = slices.DeleteFunc(slices.Clone(x.unconfirmedQueues), func(id mq.QueueID) bool { return slices.Contains(x.Owed, id) })
	c.markIfMaybeDeadLettered(x)
	switch {
	case x.To != nil && x.refusals < moveRefusalsMax:
		c.after(retryMin<<(x.refusals-1), func() { c.makePending(x) })
	case x.Why == address.Copied && x.partlyDelivered:
		c.endTransfer(x, Arrived) // copied to the queues that had capacity
	case x.Why == address.Copied, x.Why == address.Moved && !x.partlyDelivered && !x.maybeReceived:
		// A deposed leader's parcel can arrive as long as its node lives, so a message that may still be in
		// transit is not restored.
		c.endTransfer(x, Refused)
	case !x.isDroppable(), x.countedRefused:
		c.parkForRetry(x)
	case (c.sourceOf(x.Source).nCountedRefused >= c.limits.refused || c.nCountedRefused >= refusedMaxPerGroupFactor*c.limits.refused) && c.shard.Lease(): // without the lease, the refusal may be due to a stale term
		c.endTransfer(x, Refused)
	default:
		c.updateTransfer(x, func() { x.countedRefused = true })
		c.nCountedRefused++
		c.parkForRetry(x)
	}
}

// markIfMaybeDeadLettered sets maybeReceived for a move if a destination has reject-publish-dlx: a refusal
// may have dead-lettered the message, which only the next attempt reveals. A policy can change during an
// attempt, so this is called both when the attempt starts and when it is refused.
func (c *Sender) markIfMaybeDeadLettered(x *Transfer) {
	x.maybeReceived = x.maybeReceived || x.Why == address.Moved && slices.ContainsFunc(x.Owed, c.deadLettersOnRefusal)
}

// deadLettersOnRefusal reports whether a queue dead-letters the messages that it refuses.
func (c *Sender) deadLettersOnRefusal(id mq.QueueID) bool {
	q := c.node.View().QueueByID(id)
	return q != nil && arguments.RulesOf(q).DeadLetterRefused
}

func (c *Sender) handleUnroutable(x *Transfer, wait bool, index uint64) {
	c.clearInFlight(x)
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
	if x.retryQueue != nil {
		c.releaseParked(x.retryQueue, 2)
	}
	c.shard.Ended(x, outcome)
}

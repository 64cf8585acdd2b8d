package shard

import (
	"slices"

	"warren/broker/route/address"
	"warren/broker/shard/handover"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// A durable queue's message is gone for good only if a client has settled it, if a TTL or a length limit that the user
// has set still applies to it, or if the trash has given it up. Every other message that a leader removes goes to a
// recurring set of the trash. That is safe against a crash, because one entry of the log removes it and keeps it.

// givenUp describes equal removals. The latest is remembered, because they come in long series.
type givenUp struct {
	index   uint64 // of the View
	queue   mq.QueueID
	cause   queue.Cause
	to      *address.Address // nil unless the messages were on their way
	reached []mq.QueueID

	trashing *queue.Trashing
}

// trashingOfExit returns how a message is kept that leaves a queue without a dead-letter exchange, or nil if it is not.
func (kp *keeping) trashingOfExit(q *leaderQueue, seq mq.Seq, why address.Reason) *queue.Trashing {
	if t := q.keeping.trashingOf(seq, why); t != nil {
		return t
	}

	switch {
	case why == address.DeliveryLimit:
		return kp.giveUp(givenUp{queue: q.id, cause: queue.ByDeliveryLimit})
	case why == address.TimedOut && kp.mayHaveFormerTTL(q, seq):
		return kp.giveUp(givenUp{queue: q.id, cause: queue.ByFormerTTL})
	}
	return nil
}

// mayHaveFormerTTL reports whether a message may have got its expiry from a TTL that its queue no longer has. That
// includes one that expires before its stored time, because a longer TTL may have been taken for a wrong clock.
func (kp *keeping) mayHaveFormerTTL(q *leaderQueue, seq mq.Seq) bool {
	untilMs := kp.formerTTLUntilMs(q)
	if _, isPagedOut := kp.bodies.PagedOutSize(uint64(q.id), uint64(seq)); isPagedOut && untilMs == 0 {
		return false // a load would be wasted, because only a message in memory expires before its stored time
	}

	expiryMs, isKnown := kp.bodies.Expiry(uint64(q.id), uint64(seq))
	if !isKnown {
		return untilMs > 0
	}
	return expiryMs > 0 && expiryMs <= untilMs || expiryMs > kp.nowMs()
}

// formerTTLUntilMs asks each View only once.
func (kp *keeping) formerTTLUntilMs(q *leaderQueue) int64 {
	k, v := &q.keeping, kp.host.View()
	if k.formerTTLIndex != v.Index() {
		k.formerTTLIndex, k.formerTTLUntilMs = v.Index(), v.FormerTTLUntilMs(q.id)
	}
	return k.formerTTLUntilMs
}

// trashingOfUndelivered returns how a dead letter or a delayed message is kept that has not arrived, or nil if it is not.
func (kp *keeping) trashingOfUndelivered(x *handover.Transfer, outcome handover.Outcome) *queue.Trashing {
	if q := kp.l.queues[x.Source]; q != nil {
		if t := kp.trashingOfLetter(q, x.Seq, x.Why); t != nil {
			return t
		}
	}

	cause := queue.ByNoDestination
	if outcome == handover.Refused {
		cause = queue.ByNoRoom
	}
	return kp.giveUp(givenUp{queue: x.Source, cause: cause, to: x.Address, reached: x.Reached})
}

// giveUp returns the same pointer for a series of equal removals, which lets them be merged.
func (kp *keeping) giveUp(g givenUp) *queue.Trashing {
	v, last := kp.host.View(), &kp.lastGivenUp
	g.index = v.Index()
	if g.index == last.index && g.queue == last.queue && g.cause == last.cause && g.to == last.to && slices.Equal(g.reached, last.reached) {
		return last.trashing
	}

	if kp.keepsGivenUp(v, g.queue) {
		var resume []byte
		if g.to != nil {
			resume = g.to.Resume(g.reached).Append(nil, nil)
		}
		g.trashing = queue.RecurringTrashing(g.queue, g.cause, "", string(resume))
	}
	*last = g
	return g.trashing
}

func (kp *keeping) keepsGivenUp(v *meta.View, id mq.QueueID) bool {
	if !v.KeepsGivenUp() {
		return false
	}

	if rec := v.QueueByID(id); rec != nil {
		return rec.IsKeptOnDeletion()
	}
	return kp.deletionOf(v, id) != nil
}

package shard

import (
	"slices"

	"warren/broker/route/address"
	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/tuning"
	"warren/mq"
)

// A message that is rejected, expires or exceeds a limit leaves its queue in two steps. First the leader
// withdraws it from consumers, using rules that may be stale; this step can be undone. Then the leader
// decides, using metadata that were current after the withdrawal, whether the limit still applies and whether
// the message is dropped or dead-lettered. Only the decision is logged, and it lists the messages. As a
// result, a policy that was removed before a message was published never applies to that message, however
// late the decision commits. While the node holds a lease on the metadata, both steps happen at once.

// WithdrawnMax is how many withdrawn messages of a queue may await the commit of their removal or handover.
// Further messages stay at the head of the queue until the count falls. A committed handover does not count,
// because it takes almost no memory while it waits.
const WithdrawnMax = 4096

func (c *core) withdrawnMax() int { return tuning.Lower(c.limits.WithdrawnMax, WithdrawnMax) }

// exits removes the messages that leave a queue by the leader's decision.
type exits struct {
	featureBase
	confirmationsBegun uint64 // the number of the latest request to confirm the metadata
	lost               lostMessages
}

type pendingExit struct {
	seq                mq.Seq
	reason             address.Reason
	overLimit          bool   // the message leaves only if the queue's limit still applies
	confirmationNumber uint64 // exits.confirmationsBegun when the message was withdrawn
}

type queueExits struct {
	undecided      []pendingExit // in the order of withdrawal
	nOverLimit     int           // number of undecided entries with overLimit set
	rulesConfirmed bool          // the rules were confirmed, which allows one dispatch; see policies.awaitsRules
	removals       []removal
	overLength     int64 // the messages that a length limit has withdrawn under this leader
}

// removal is a range of messages whose removal is decided and not proposed yet.
type removal struct {
	first, last mq.Seq
	reason      mq.Removal
	trashing    *queue.Trashing // nil unless the messages go to the trash
}

// withdraw withdraws a message that leaves its queue whatever the policy. The caller must call policies.commitExits
// afterwards.
func (xs *exits) withdraw(q *leaderQueue, seq mq.Seq, why address.Reason) {
	xs.add(q, pendingExit{seq: seq, reason: why})
}

// withdrawOverLimit withdraws a message that is over the length limit or the delivery limit. The message is
// restored if the limit turns out not to apply.
func (xs *exits) withdrawOverLimit(q *leaderQueue, seq mq.Seq, why address.Reason) {
	q.exits.nOverLimit++
	xs.add(q, pendingExit{seq: seq, reason: why, overLimit: true})
}

func (xs *exits) add(q *leaderQueue, x pendingExit) {
	if x.reason == address.TimedOut && q.rules.DeadLetter {
		q.dispatcher.Expire(x.seq)
	} else {
		q.dispatcher.Withdraw(x.seq)
	}
	xs.bodies.CancelReservation(uint64(q.id), uint64(x.seq)) // a consumer may have been waiting for it
	x.confirmationNumber = xs.confirmationsBegun
	q.exits.undecided = append(q.exits.undecided, x)
}

// isThrottled reports whether a queue has reached WithdrawnMax.
func (xs *exits) isThrottled(q *leaderQueue) bool {
	n, limit := q.dispatcher.Withdrawn(), xs.withdrawnMax()
	return n >= limit && (len(q.exits.undecided) >= limit || n-xs.countHandedOver(q) >= limit)
}

// countHandedOver returns how many withdrawn messages of a queue have a handover in the log.
func (xs *exits) countHandedOver(q *leaderQueue) int {
	if st := xs.state.Queue(q.id); st != nil {
		return st.HandoverCount()
	}
	return 0
}

// pausesDeliveries reports whether rejected messages would accumulate in memory if deliveries continued.
func (xs *exits) pausesDeliveries(q *leaderQueue) bool {
	return xs.isThrottled(q) && len(q.exits.undecided)-q.exits.nOverLimit >= xs.withdrawnMax()
}

// remove records a removal that no policy affects, such as that of a message delivered without ack or deleted
// by an operator. The caller must call policies.commitExits afterwards.
func (q *leaderQueue) remove(seq mq.Seq, why mq.Removal) {
	q.removeToTrash(seq, why, nil)
}

// removeToTrash is like remove, but keeps the message unless trashing is nil.
func (q *leaderQueue) removeToTrash(seq mq.Seq, why mq.Removal, trashing *queue.Trashing) {
	q.exits.removals = addRemoval(q.exits.removals, seq, why, trashing)
}

func addRemoval(all []removal, seq mq.Seq, why mq.Removal, trashing *queue.Trashing) []removal {
	if n := len(all); n > 0 && all[n-1].last+1 == seq && all[n-1].reason == why && all[n-1].trashing == trashing {
		all[n-1].last = seq
		return all
	}
	return append(all, removal{seq, seq, why, trashing})
}

// proposeRemovals removes single messages by the leader's decision. Applying a removal
// twice is harmless, so a failed proposal is repeated.
func (xs *exits) proposeRemovals(id mq.QueueID, all []removal) {
	if len(all) == 0 {
		return
	}
	// The next message of a key may await a removal, and so may a transaction's commit or a request.
	awaited := xs.l.keyOrders.holdsBack(id) || id.IsTransactionQueue() || xs.l.requests.awaitRemovals(id)
	xs.l.proposer.Add(proposer.Part{Ops: xs.appendRemovals(nil, id, all), Own: true, Idle: !awaited})
}

func (xs *exits) appendRemovals(ops []byte, id mq.QueueID, all []removal) []byte {
	for _, r := range all {
		ops = xs.l.keeping.appendTrash(ops, id, r.trashing)
		ops = queue.AppendRemove(ops, id, r.first, r.last, r.reason)
	}
	return ops
}

// decideBy drops or dead-letters the messages that were withdrawn before the given confirmation began,
// according to the queue's record rec, which the caller has applied.
func (xs *exits) decideBy(rec *meta.Queue, q *leaderQueue, confirmation uint64) {
	st, e := xs.state.Queue(q.id), &q.exits
	var to *address.Address
	var deadLetterSeqs []mq.Seq
	send := func() {
		if len(deadLetterSeqs) > 0 {
			xs.l.sender.Send(q.id, to, deadLetterSeqs)
		}
		deadLetterSeqs = nil
	}
	for ; len(e.undecided) > 0 && e.undecided[0].confirmationNumber < confirmation; e.undecided = e.undecided[1:] {
		x := e.undecided[0]
		if x.overLimit {
			e.nOverLimit--
		}
		if st == nil || !st.Live(x.seq) { // a late acknowledgement has removed it
			continue
		}
		xs.stats.countExit(x.reason)
		if x.reason == address.MaxLength {
			q.keeping.noteDrop(x.seq)
		}
		if !q.rules.DeadLetter {
			q.removeToTrash(x.seq, removalReason(x.reason), xs.l.keeping.trashingOfExit(q, x.seq, x.reason))
			continue
		}
		if len(deadLetterSeqs) == 0 || to.Why != x.reason || x.seq < deadLetterSeqs[len(deadLetterSeqs)-1] {
			send()
			to = address.DeadLetter(rec, x.reason)
		}
		xs.stats.countLetter(to)
		deadLetterSeqs = append(deadLetterSeqs, x.seq)
	}
	send()
	if len(e.undecided) == 0 {
		e.undecided = nil
	}
}

// removalReason returns the reason recorded for a message that is dropped rather than dead-lettered.
func removalReason(why address.Reason) mq.Removal {
	switch why {
	case address.TimedOut:
		return mq.Expired
	case address.MaxLength:
		return mq.OverLength
	case address.DeliveryLimit:
		return mq.OverDelivered
	}
	return mq.Discarded
}

// restoreOverLimit restores the messages that were withdrawn for a limit, if shouldRestore returns true for
// them.
func (xs *exits) restoreOverLimit(q *leaderQueue, shouldRestore func(x pendingExit) bool) {
	e := &q.exits
	kept := e.undecided[:0]
	for _, x := range e.undecided {
		if !x.overLimit || !shouldRestore(x) {
			kept = append(kept, x)
			continue
		}
		e.nOverLimit--
		if x.reason == address.DeliveryLimit {
			xs.l.retries.restore(q, x.seq)
		} else {
			e.overLength--
			q.dispatcher.CancelWithdrawal(x.seq)
		}
		xs.l.markDirty(q)
	}
	e.undecided = kept
}

// cancelOverLimit removes the pending exit of a message that was withdrawn for a limit, and reports whether
// there was one.
func (e *queueExits) cancelOverLimit(seq mq.Seq) bool {
	i := slices.IndexFunc(e.undecided, func(x pendingExit) bool { return x.seq == seq && x.overLimit })
	if i >= 0 {
		e.undecided, e.nOverLimit = slices.Delete(e.undecided, i, i+1), e.nOverLimit-1
	}
	return i >= 0
}

// withdrawRefused withdraws a refused message for dead-lettering, unless it is checked out.
func (xs *exits) withdrawRefused(q *leaderQueue, seq mq.Seq) {
	if !q.dispatcher.IsHeld(seq) {
		xs.withdraw(q, seq, address.MaxLength)
	}
}

// applyRemoved counts committed removals.
func (xs *exits) applyRemoved(r queue.Removed) {
	xs.stats.Removed[r.Why] += r.Count
	if r.Why == mq.Acknowledged || r.Why == mq.QueueDeleted || r.Why == mq.Undelivered || r.Why == mq.DestinationFull {
		return
	}
	if q := xs.l.queues[r.Queue]; q != nil {
		xs.l.statistics.markChanged(q)
	}
}

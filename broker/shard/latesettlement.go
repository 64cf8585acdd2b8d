package shard

import (
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/mq"
)

// A settlement counts even after its delivery has timed out, or a job that takes longer than the timeout would never
// end. If another consumer has the message by then, that consumer decides, and the late verdict applies only if it
// times out too.
//
// This is safe, because a client has asked for the removal, and it takes the same path as the leader's other
// removals. No other consumer loses a message that it holds, so a key stays with its worker. A late settlement is
// sent once: if it is lost with a leader, the message is delivered again.

type lateVerdict struct {
	consumer dispatch.Key
	verdict  mq.Verdict
}

// Responded handles a peer.FrameResponded.
func (s *Replica) Responded(r peer.Responded) {
	s.withTerm(r.Term, func(l *leader) {
		isCatchingUp := len(r.Late) > 0 && r.Overdue > 0
		l.consumers.updateUnattached(r.Queue, r.Key, func(a *peer.Attachment) { a.TimedOut, a.Overdue = isCatchingUp, r.Overdue })
		l.timeouts.applyResponse(r.Queue, r.Key, r.Response)
	})
}

// applyResponse handles a settlement by a consumer that has timed out.
func (ts *timeouts) applyResponse(id mq.QueueID, k dispatch.Key, r peer.Response) {
	q := ts.l.queues[id]
	if q == nil {
		return
	}
	q.dispatcher.SetTime(ts.clock())
	q.dispatcher.RecordResponse(k, dispatch.Response{Late: uint32(len(r.Late)), Overdue: r.Overdue, LastTimeout: r.LastTimeout})
	for _, seq := range r.Late {
		q.dispatcher.RecordLateSettlement(k, seq)
		ts.settleLate(q, k, seq, r.Verdict)
	}
	ts.l.markDirty(q)
}

// settleLate applies k's verdict on a delivery that has timed out, or keeps it for the message's next timeout.
func (ts *timeouts) settleLate(q *leaderQueue, k dispatch.Key, seq mq.Seq, verdict mq.Verdict) {
	st := ts.state.Queue(q.id)
	hasEffect := verdict.Removes() || verdict == mq.Fail && q.countsAttempts() && !ts.isFailure(q)
	if st == nil || !st.Live(seq) || !hasEffect {
		return
	}
	if !ts.maySettle(q, k, seq, verdict) {
		q.timeout.lateVerdicts.Set(seq, lateVerdict{k, verdict})
		return
	}
	switch verdict {
	case mq.Ack:
		q.dispatcher.Withdraw(seq)
		q.remove(seq, mq.Acknowledged)
		q.stats.Ack++
	case mq.Discard:
		ts.l.exits.withdraw(q, seq, address.Rejected)
	default:
		ts.l.returns.proposeCounts(q, true, nil, func(each func(mq.Seq)) {
			q.dispatcher.Withdraw(seq)
			each(seq)
		})
	}
}

// maySettle reports whether a late verdict can be applied now.
func (ts *timeouts) maySettle(q *leaderQueue, k dispatch.Key, seq mq.Seq, verdict mq.Verdict) bool {
	if !ts.l.opened || ts.l.relocations.isInTransit(q.id) || q.dispatcher.WithholdsInherited() {
		return false // the message may have a holder that is not known yet
	}
	if q.deleting || ts.l.isPurging(q) {
		return false
	}

	holder, held := q.dispatcher.Holder(seq)
	_, leaving, _ := q.dispatcher.DeliveryState(seq)
	isOwnCopy := holder == k && !leaving

	// The client may be working on its second copy. Later messages may have to wait for that, and it may take a place
	// in the prefetch count.
	isOrdered := q.keys != nil || arguments.SingleActive(q.rec)
	awaitsCopy := isOrdered || q.dispatcher.KeepsPlaces(k)
	return !held || isOwnCopy && !awaitsCopy && verdict.Removes()
}

// applyLateVerdicts applies the verdicts that were kept for messages that have timed out again.
func (ts *timeouts) applyLateVerdicts(q *leaderQueue, seqs []mq.Seq) {
	for _, seq := range seqs {
		late, found := q.timeout.lateVerdicts.Get(seq)
		if found {
			q.timeout.lateVerdicts.Delete(seq)
			ts.settleLate(q, late.consumer, seq, late.verdict)
		}
	}
}

// resolveLateVerdicts is called before k returns messages. That overrules the late verdicts of other consumers. Its
// own ones apply, because it only returns a second copy, as when it closes its channel.
func (ts *timeouts) resolveLateVerdicts(q *leaderQueue, k dispatch.Key, seqs []mq.Seq) {
	for _, seq := range seqs {
		late, found := q.timeout.lateVerdicts.Get(seq)
		if !found {
			continue
		}
		q.timeout.lateVerdicts.Delete(seq)
		if late.consumer == k && late.verdict.Removes() {
			q.dispatcher.Return(k, []mq.Seq{seq})
			ts.settleLate(q, k, seq, late.verdict)
		}
	}
}

package shard

import (
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// settlements receives the acknowledgements, rejects and returns of clients, before any of them is committed.
type settlements struct {
	featureBase
	earlySettlements map[mq.QueueID][]earlySettlement // for queues that have arrived but are not in the View yet
}

// begin frees the prefetch credit for a range of messages whose settlement is not committed yet.
// Messages that an earlier leader delivered are checked out until the commit, so that they are not delivered
// again. Only live messages in the range are affected. A message that another node holds is not marked as
// settling: the sender may crash before the commit, and the end of its incarnation requeues only the sender's
// own messages.
func (ss *settlements) begin(q *leaderQueue, from mq.NodeID, op *queue.Op, incarnation mq.IncarnationID) {
	st := ss.state.Queue(q.id)
	if st == nil {
		return
	}
	settlingBefore, sender := q.dispatcher.SettlingCount(), ss.l.homes.currentIncarnation(from, incarnation)
	var unheldSeqs []mq.Seq
	for seq, ok := st.Next(op.First); ok && seq <= op.Last; seq, ok = st.Next(seq + 1) {
		switch holder, held := q.dispatcher.Holder(seq); {
		case !held:
			unheldSeqs = append(unheldSeqs, seq)
		case holder.Incarnation == sender:
			q.dispatcher.MarkSettling(seq)
		}
	}
	if len(unheldSeqs) > 0 {
		q.dispatcher.Claim(settledHolderKey(sender), unheldSeqs, st)
		for _, seq := range unheldSeqs {
			q.dispatcher.MarkSettling(seq)
		}
	}
	if !op.Rejected {
		q.stats.Ack += uint64(q.dispatcher.SettlingCount() - settlingBefore)
	}
	ss.l.markDirty(q)
}

// settledHolderKey returns the holder of settled messages that an earlier leader delivered. Consumer IDs
// start at 1.
func settledHolderKey(incarnation mq.IncarnationID) dispatch.Key {
	return dispatch.Key{Incarnation: incarnation}
}

// earlySettlement is a settlement for a queue that is not in the View yet. The settled messages must not be
// delivered again.
type earlySettlement struct {
	from        mq.NodeID
	op          queue.Op
	incarnation mq.IncarnationID
}

func (ss *settlements) keepSettlement(from mq.NodeID, op queue.Op, incarnation mq.IncarnationID) {
	ss.earlySettlements[op.Queue] = append(ss.earlySettlements[op.Queue], earlySettlement{from, op, incarnation})
}

// beginEarly begins the settlements that were kept for a new leaderQueue.
func (ss *settlements) beginEarly(q *leaderQueue) {
	for _, x := range ss.earlySettlements[q.id] {
		ss.begin(q, x.from, &x.op, x.incarnation)
	}
	delete(ss.earlySettlements, q.id)
}

// Returned handles a frame of messages that consumers return. They are requeued, and FrameFail also
// counts a failed attempt. The frame may end with annotations.
func (s *Replica) Returned(kind byte, p *fields.Reader) {
	term, incarnation := p.Uint(), mq.IncarnationID(p.Uint())
	held, how := peer.ReadUnacked(p), peer.Return{Kind: kind}
	if p.More() {
		how.Annotations = p.Bytes()
	}
	if p.Err() == nil { // after a malformed frame, the node's next resume corrects the state
		s.withTerm(term, func(l *leader) { l.settlements.applyFrame(how, incarnation, held) })
	}
}

func (ss *settlements) applyFrame(how peer.Return, incarnation mq.IncarnationID, held []peer.Unacked) {
	for _, h := range held {
		ss.l.arrivals.applyReturnToDeferred(incarnation, &h)
		q := ss.l.queues[h.Queue]
		if q == nil {
			continue
		}
		k := dispatch.Key{Incarnation: incarnation, Consumer: h.Consumer}
		if ss.l.relocations.isAway(h.Queue) { // the returns cannot be counted here; the node sends them again to the queue's next group
			q.dispatcher.Return(k, h.Seqs)
			ss.l.markDirty(q)
			continue
		}
		ss.handleReturn(q, how, k, h.Seqs)
	}
}

func (ss *settlements) handleReturn(q *leaderQueue, how peer.Return, k dispatch.Key, seqs []mq.Seq) {
	if how.Kind == peer.FrameUnsent { // the client never saw the messages, so no attempt is counted
		q.recordReturn(k, seqs, how.Kind)
		q.dispatcher.ReturnUnsent(k, seqs)
	} else {
		ss.requeue(q, k, seqs, how)
	}

	ss.stats.Returned += uint64(len(seqs))
	ss.l.policies.commitExits(q)
	ss.l.markDirty(q)
}

// requeue makes those of seqs that k holds ready again. If the queue counts delivery attempts, or the
// return has annotations, it proposes the new counts first.
func (ss *settlements) requeue(q *leaderQueue, k dispatch.Key, seqs []mq.Seq, how peer.Return) {
	q.recordReturn(k, seqs, how.Kind)
	ss.l.timeouts.resolveLateVerdicts(q, k, seqs)
	counted := q.countsReturn(k, how.Kind == peer.FrameFail) || len(how.Annotations) > 0
	if !counted || ss.l.relocations.isAway(q.id) {
		q.dispatcher.Return(k, seqs)
		return
	}
	ss.l.returns.proposeCounts(q, how.Kind == peer.FrameFail, how.Annotations, func(each func(mq.Seq)) { q.dispatcher.WithdrawFrom(k, seqs, each) })
}

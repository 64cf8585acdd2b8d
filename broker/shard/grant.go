package shard

import (
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/mq"
)

// A consumer's grant belongs to its node, which repeats it in every resume together with the number of deliveries
// that have arrived. Deliveries that were lost with a leader therefore use none of it, and nothing is replicated.

// grants applies the consumers' grants, and reports on them.
type grants struct{ featureBase }

// Grant handles a peer.FrameGrant.
func (s *Replica) Grant(g peer.Granted) {
	s.withTerm(g.Term, func(l *leader) { l.grants.apply(g.Queue, g.Key, g.Grant) })
}

func (gs *grants) apply(id mq.QueueID, k dispatch.Key, g dispatch.Grant) {
	gs.l.arrivals.updateDeferred(k, func(a *peer.Attachment) { a.Grant.Update(g) })
	q := gs.l.queues[id]
	if q == nil {
		return
	}
	if r := q.findRefused(k); r != nil {
		r.Grant.Update(g)
	}
	q.dispatcher.SetGrant(k, g)
	gs.l.markDirty(q)
}

// announceActivity tells consumers whether they are active. It precedes each dispatch of a queue, so a consumer
// learns that it is active before its first delivery.
func (gs *grants) announceActivity(q *leaderQueue) {
	if q.dispatcher.HasUnannounced() && !gs.l.relocations.isInTransit(q.id) {
		q.dispatcher.AnnounceActivity(func(r dispatch.Report) { gs.send(q, r) })
	}
}

// answer responds to drains and echoes. It follows each dispatch of a queue.
func (gs *grants) answer(q *leaderQueue) {
	if q.dispatcher.HasUnanswered() && !gs.l.relocations.isInTransit(q.id) {
		q.dispatcher.AnswerGrants(gs.isExhausted(q), func(r dispatch.Report) { gs.send(q, r) })
	}
}

// isExhausted reports whether a queue has nothing to deliver until a client acts or time passes. It returns false
// while a message waits only for the leader: for a commit, for the disk, or for a window.
func (gs *grants) isExhausted(q *leaderQueue) bool {
	st := gs.state.Queue(q.id)
	switch {
	case st == nil || q.allowance() == 0:
		return true
	case q.pendingReturns.undelayedSeqs.Len() > 0:
		return false
	}
	return gs.l.queueCounts(q.id).Ready <= uint64(q.dispatcher.Expired()) || gs.l.deliveries.getFindsNothing(q, st)
}

// send sends a report, after the deliveries that are buffered for its node.
func (gs *grants) send(q *leaderQueue, r dispatch.Report) {
	report := peer.GrantReport{Term: gs.l.term, Report: r}
	if r.Active || !r.SingleActive {
		report.Available = gs.l.queueCounts(q.id).Ready
	}
	out := gs.l.deliveries.outputTo(gs.l.homes.nodeOf[r.Incarnation])
	gs.l.deliveries.flush(out)
	gs.lane.Send(out.node, peer.NewFrame(peer.FrameGrantReport, gs.group, report.Layout))
}

package shard

import (
	"warren/broker/admin/trash"
	"warren/broker/peer"
	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// trashRequests serves the calls of package trash. The requester checks permissions and limits.
type trashRequests struct {
	featureBase
	erasing map[erasure]bool // proposed, and not applied yet
}

// erasure names a set of the trash or, with isAcked, the acknowledged messages of a queue.
type erasure struct {
	queue   mq.QueueID
	entry   mq.TrashID
	isAcked bool
}

// isCurrent reports whether this leader may answer. The requester may erase an entry on the strength of the answer.
func (tr *trashRequests) isCurrent(v *meta.View, r *trash.Request) bool {
	return tr.log.Lease() && v.Index() >= r.Index
}

func (tr *trashRequests) serve(a peer.Request, r trash.Request) {
	id, view := a.Queue, tr.host.View()
	switch {
	case !tr.isCurrent(view, &r):
		a.TryAgain()
	case tr.l.passive && view.PassiveError() != nil:
		a.Fail(mq.Errorf(mq.PreconditionFailed, "%s", view.PassiveError().Text))
	case tr.l.passive || !tr.l.opened || !tr.holds(view, id):
		a.TryAgain()
	case tr.streams != nil:
		tr.serveStream(a, id, &r)
	case r.Action == trash.Inspect:
		tr.serveInspect(a, id, &r)
	case r.Action == trash.Recall:
		tr.serveRecall(a, id, &r)
	case r.Action == trash.Take:
		tr.serveTake(a, id, &r)
	case r.Action == trash.Erase:
		tr.serveErase(a, id, &r)
	default:
		trash.Respond(a, tr.reportOn(id))
	}
}

// holds reports whether the log accepts operations on a queue. Of a deleted queue, the requester knows the group.
func (tr *trashRequests) holds(v *meta.View, id mq.QueueID) bool {
	rec := v.QueueByID(id)
	if rec == nil {
		return true
	}

	st := tr.state.Queue(id)
	return rec.Group == tr.group && !tr.l.relocations.isInTransit(id) && (st == nil || !st.IsArriving())
}

func (tr *trashRequests) serveRecall(a peer.Request, id mq.QueueID, r *trash.Request) {
	recall := queue.Recall{ID: r.Recall, IsReplay: r.Selection.IsAcked, Entry: r.Selection.Entry, Period: r.Selection.Period}
	if r.Into != 0 {
		tr.commitAndReport(a, id, appendRecall(nil, id, r.VHost, r.Name, recall, r.Into, r.Selection.Among))
		return
	}

	st := tr.state.Queue(id)
	if st == nil || st.TrashedSet(recall.Entry) == nil || st.TrashedSet(recall.Entry).Address == "" {
		a.Fail(meta.NoTrashEntry(recall.Entry))
		return
	}
	tr.commitAndReport(a, id, appendResumption(nil, id, recall, st.TrashedSet(recall.Entry), tr.vhostVersionOf(id)))
}

// vhostVersionOf identifies the vhost that owns what a queue keeps, or returns 0.
func (tr *trashRequests) vhostVersionOf(id mq.QueueID) uint64 {
	v := tr.host.View()
	if q := v.QueueByID(id); q != nil {
		return v.VHostVersion(q.VHost)
	}
	if deletion := v.DeletionOf(id); deletion != nil {
		return deletion.VHostVersion
	}
	return 0
}

// serveTake removes messages that an operator has fetched, and keeps them.
func (tr *trashRequests) serveTake(a peer.Request, id mq.QueueID, r *trash.Request) {
	trashing := queue.RecurringTrashing(id, queue.ByGet, r.Taking.Author, "")
	var removals []removal
	for _, seq := range r.Taking.Seqs {
		removals = addRemoval(removals, seq, r.Taking.Reason, trashing)
	}

	if q := tr.l.queues[id]; q != nil && r.Taking.Reason == mq.Acknowledged {
		q.stats.Ack += uint64(len(r.Taking.Seqs))
	}
	tr.commitAndReport(a, id, tr.l.exits.appendRemovals(nil, id, removals))
}

func (tr *trashRequests) commitAndReport(a peer.Request, id mq.QueueID, ops []byte) {
	tr.commit(a, ops, func() {
		if st := tr.state.Queue(id); st != nil && st.IsFrozen() {
			a.TryAgain()
			return
		}
		trash.Respond(a, tr.reportOn(id))
	})
}

func (tr *trashRequests) serveErase(a peer.Request, id mq.QueueID, r *trash.Request) {
	if st := tr.state.Queue(id); st == nil || !st.HasKept() {
		trash.Respond(a, tr.reportOn(id))
		return
	}

	// Nodes with equal disks ask for the same erasure at the same time. Only one may count its messages.
	key := erasure{id, r.Selection.Entry, r.Selection.IsAcked}
	if tr.erasing[key] {
		a.TryAgain()
		return
	}
	tr.erasing[key] = true
	erased := tr.measureErasure(tr.state.Queue(id), r)
	set := tr.state.Queue(id).TrashedSet(key.entry)
	recurs := set != nil && set.Cause.Recurs()
	if recurs && r.SparesUndo {
		erased = tr.measureKept(id, set.IdleSeqs())
	}

	ops := queue.AppendErase(nil, id, r.Selection.Entry, !r.SparesUndo)
	if r.Selection.IsAcked {
		ops = queue.AppendEraseAcks(nil, id, r.Selection.Period.ToMs+1)
	}
	tr.commit(a, ops, func() {
		delete(tr.erasing, key)
		st := tr.state.Queue(id)
		if st != nil && st.IsFrozen() {
			a.TryAgain() // the log has ignored it
			return
		}

		report := tr.reportOn(id)
		if isSpared := st != nil && !key.isAcked && !recurs && st.TrashedSet(key.entry) != nil; !isSpared {
			report.Selected = erased
		}
		trash.Respond(a, report)
	})
}

func (tr *trashRequests) measureErasure(q *queue.Queue, r *trash.Request) trash.Size {
	if !r.Selection.IsAcked {
		return tr.measureKept(q.ID(), q.TrashedSeqs(r.Selection.Entry))
	}

	// A set that ends after the period stays as a whole.
	period := queue.Period{ToMs: r.Selection.Period.ToMs}
	if sets := q.AckedSets(period); len(sets) > 0 && sets[len(sets)-1].ToMs > period.ToMs {
		period.ToMs = sets[len(sets)-1].FromMs - 1
	}
	return tr.measureKept(q.ID(), q.AckedSeqs(period))
}

// commit proposes operations, and calls respond once they are applied. If the term ends first, the request goes to the
// next leader.
func (tr *trashRequests) commit(a peer.Request, ops []byte, respond func()) {
	tr.l.lastToken++
	token := tr.l.lastToken

	tr.l.requests.add(0, trashRequest, request{Request: a, key: token})
	tr.l.proposer.Add(proposer.Part{Ops: ops, Own: true, Applied: func() {
		tr.l.requests.take(0, trashRequest, token)
		respond()
	}})
}

// reportOn returns the counts and the latest recall of a queue.
func (tr *trashRequests) reportOn(id mq.QueueID) *trash.Report {
	counts := tr.l.queueCounts(id)
	bytes := tr.l.statistics.bytesOf(id, counts, readyBytesSample)
	report := &trash.Report{Ready: counts.Ready, ReadyBytes: bytes.Ready}

	if st := tr.state.Queue(id); st != nil && st.LatestRecall() != nil {
		r := st.LatestRecall()
		report.Recall = trash.Progress{ID: r.ID, Total: r.Total, Sent: r.Sent, IsRunning: st.IsRecalling()}
	}
	return report
}

// readyBytesSample is how many unacknowledged messages are measured to estimate the size of the ready ones.
const readyBytesSample = 1024

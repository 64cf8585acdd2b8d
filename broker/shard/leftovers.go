package shard

import (
	"slices"

	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// This file removes queues from the replicated state after they have left the metadata.

// QueueDeleted handles the deletion of a queue from the metadata. It needs no Current: queue ids are not
// reused, so a deletion is final, and rec, the queue's last record, has its final policy.
func (s *Replica) QueueDeleted(rec *meta.Queue) {
	s.withActiveLeader(func(l *leader) { l.deletions.queueDeleted(rec) })
}

func (ds *deletions) queueDeleted(rec *meta.Queue) {
	id := rec.ID
	if ds.host.View().QueueByID(id) != nil {
		return // a replay of the metadata: a standby has discarded this ID, and copied it again
	}
	q := ds.l.queues[id]
	if !ds.state.IsClosed(id) {
		ds.l.closings.closeInMemory(rec)
	}
	ds.l.forgetQueue(id)
	ds.removeQueue(id)
	ds.l.relocations.unblockQueue(id)
	if q != nil {
		ds.l.batches.unblock(q)
		ds.l.dispatch()
	}
}

// removeQueue removes the messages of a deleted queue, except those in a handover; it is called again when
// the handovers end, and when those of its final dead letters have begun. If the handovers are in the log, the state keeps just their messages. If they exist only
// in this leader's memory, the removal of the whole queue waits for them.
func (ds *deletions) removeQueue(id mq.QueueID) {
	ds.l.ensureRecording() // so that the messages are counted
	remove := func() { ds.l.proposer.Add(proposer.Part{Ops: queue.AppendDelete(nil, id), Own: true, Last: true}) }
	switch {
	case ds.l.closings.hasFinalLetters(id), ds.l.sender.HasUnloggedHandovers(id):
	case ds.l.sender.HasUncommittedBegin(id): // wait for the Begin to commit, because the log may reject its entry and accept a later one
		ds.l.proposer.AfterApplied(remove)
	default:
		remove()
	}
}

// removeCancelledCopy removes the copy of a queue whose move to this group was cancelled.
func (ds *deletions) removeCancelledCopy(id mq.QueueID) {
	attempt := ds.state.Queue(id).Attempt() // naming the attempt protects the copy of a later attempt
	ds.l.proposer.Propose(queue.AppendStep(nil, queue.StepDiscard, id, attempt, nil))
}

// removeLeftovers removes the state of a queue that is deleted, or whose move to this group was cancelled.
// Entries that were in flight can recreate such a queue. The conditions are those of Sweep, which hold at any
// time. A queue that the leader serves, or that has handovers, is left to QueueDeleted and handovers.Drained.
func (ds *deletions) removeLeftovers(id mq.QueueID) {
	switch view, st := ds.host.View(), ds.state.Queue(id); {
	case st == nil:
	case ds.isCancelledCopy(view, id):
		ds.removeCancelledCopy(id)
	case view.IsDeleted(id) && ds.l.queues[id] == nil && !st.HasHandovers():
		ds.removeQueue(id)
	}
}

// removeLeftoversOfEntry calls removeLeftovers for the queues that an entry has added to.
func (ds *deletions) removeLeftoversOfEntry(fx *queue.Effects) {
	var ids []mq.QueueID
	addID := func(id mq.QueueID) {
		if ds.l.queues[id] == nil && (len(ids) == 0 || ids[len(ids)-1] != id) {
			ids = append(ids, id)
		}
	}
	for i := range fx.Enqueued {
		addID(fx.Enqueued[i].Queue)
	}
	for i := range fx.Streamed {
		addID(fx.Streamed[i].Queue)
	}
	for _, r := range fx.Relocations {
		if r.Step != queue.StepDiscard {
			addID(r.Queue)
		}
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		ds.removeLeftovers(id)
	}
}

// MoveCancelled handles the cancellation of a queue's move to this group, or the deletion of that queue.
func (s *Replica) MoveCancelled(id mq.QueueID) {
	s.withActiveLeader(func(l *leader) { l.deletions.removeLeftovers(id) })
}

// Sweep removes queues that are not in the metadata: a deletion can coincide with a change of leader. It
// also drops incomplete large messages and transactions whose senders have ended.
func (s *Replica) Sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	view := s.host.View()
	s.savedCounters.forgetDeleted(view)
	if s.leader != nil && !s.leader.passive {
		s.leader.deletions.sweep(view)
	}
}

func (ds *deletions) sweep(view *meta.View) {
	ds.l.relocations.resolveAllAway()
	ds.l.closings.continueAll()
	for _, id := range ds.state.Queues() {
		if ds.isCancelledCopy(view, id) {
			ds.removeCancelledCopy(id)
		} else if ds.l.transactions.isOrphaned(view, id) {
			ds.removeQueue(id)
		} else if q := ds.l.queues[id]; view.IsDeleted(id) && (q == nil || len(q.exits.undecided) == 0) { // with undecided messages, QueueDeleted removes the queue instead
			ds.l.forgetQueue(id)
			ds.removeQueue(id)
		}
	}
	ds.l.transactions.rollBackAbandoned(view)
	ds.state.EachStaged(func(node uint32, incarnation mq.IncarnationID) {
		if _, ok := view.IncarnationNode(incarnation); !ok && uint64(incarnation) <= view.Index() && !ds.l.batches.mayContinueMessage(view, node, incarnation) {
			ds.l.proposer.Propose(queue.AppendDiscardPartial(nil, node, incarnation))
		}
	})
}

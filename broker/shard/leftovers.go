package shard

import (
	"slices"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// This file removes queues from the replicated state after they have left the metadata.

// QueueDeleted handles the deletion of a queue from the metadata. It needs no Current: queue ids are not
// reused, so a deletion is final, and rec, the queue's last record, has its final policy. A stream can return from the
// trash, which removeQueue takes into account.
func (s *Replica) QueueDeleted(rec *meta.Queue) {
	s.withActiveLeader(func(l *leader) { l.queueDeleted(rec) })
}

func (l *leader) queueDeleted(rec *meta.Queue) {
	id := rec.ID
	if l.host.View().QueueByID(id) != nil {
		return // a restored stream, or a replay of the metadata: a standby has discarded this ID, and copied it again
	}
	if !l.state.IsClosed(id) {
		l.closings.closeInMemory(rec)
	}
	l.forgetQueue(id)
	l.closings.removeQueue(id)
	l.relocator.unblockQueue(id)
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
		ds.l.closings.removeQueue(id)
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
		s.leader.sweep(view)
	}
}

func (l *leader) sweep(view *meta.View) {
	l.relocator.resolveAllAway()
	l.closings.continueAll()
	for _, id := range l.state.Queues() {
		if l.isCancelledCopy(view, id) {
			l.deletions.removeCancelledCopy(id)
		} else if l.transactions.isOrphaned(view, id) {
			l.closings.removeQueue(id)
		} else if q := l.queues[id]; view.IsDeleted(id) && (q == nil || len(q.exits.undecided) == 0) { // with undecided messages, QueueDeleted removes the queue instead
			l.forgetQueue(id)
			l.closings.removeQueue(id)
		}
	}
	l.transactions.rollBackAbandoned(view)
	l.state.EachStaged(func(node uint32, incarnation mq.IncarnationID) {
		if _, ok := view.IncarnationNode(incarnation); !ok && uint64(incarnation) <= view.Index() && !l.batches.mayContinueMessage(view, node, incarnation) {
			l.proposer.Propose(queue.AppendDiscardPartial(nil, node, incarnation))
		}
	})
}

package shard

import (
	"math/rand/v2"

	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// While an entry of the trash lists a deleted queue, the queue stays in its group's state, closed and with its messages
// in a kept set. The leader makes that state follow the entry, one proposal at a time. It may act on an old View: an
// entry is ended or removed for good, and a destination that has been deleted since only cancels the undo.

// trashedQueues is the part of closings that serves deleted queues in the trash.
type trashedQueues struct {
	proposing map[mq.QueueID]bool
	delivered map[mq.QueueID]mq.Seq // see queue.Trashing; known only from the leaderQueue, which is dropped first
}

func newTrashedQueues() trashedQueues {
	return trashedQueues{proposing: map[mq.QueueID]bool{}, delivered: map[mq.QueueID]mq.Seq{}}
}

// TrashChanged handles a change of the entry that lists a deleted queue.
func (s *Replica) TrashChanged(id mq.QueueID) {
	s.withActiveLeader(func(l *leader) { l.closings.continueTrashed(id) })
}

// deletionOf returns the entry of the trash for which this group keeps a deleted queue, or nil. Another group may have
// a copy from a move, which is not kept. It is nil for a stream; see trashedstream.go.
func (c *core) deletionOf(v *meta.View, id mq.QueueID) *meta.TrashEntry {
	entry := v.DeletionOf(id)
	if entry == nil || entry.Queue(id).Group != c.group || c.streams != nil {
		return nil
	}
	return entry
}

// appendTrashHeld appends the operation that keeps the messages that a closing takes from consumers. The metadata decide
// later whether the queue is kept at all.
func (cs *closings) appendTrashHeld(ops []byte, rec *meta.Queue, op *queue.CloseOp) []byte {
	if len(op.Held) == 0 || !rec.IsKeptOnDeletion() {
		return ops
	}
	return cs.l.keeping.appendTrash(ops, rec.ID, &queue.Trashing{Entry: queue.DeletionEntry})
}

func (cs *closings) rememberDelivered(q *leaderQueue) {
	isEnding := cs.state.IsClosed(q.id) || cs.host.View().IsDeleted(q.id)
	if isEnding && q.rec.IsKeptOnDeletion() && !q.rec.IsStream() && cs.state.Queue(q.id) != nil {
		cs.trashed.delivered[q.id] = cs.l.keeping.lastDelivered(q.id, q)
	}
}

// continueTrashed takes the next step for a queue, if it is deleted. One that the leader still serves is left to QueueDeleted.
func (cs *closings) continueTrashed(id mq.QueueID) {
	if cs.l.queues[id] == nil && cs.state.Queue(id) != nil && cs.host.View().IsDeleted(id) {
		cs.removeQueue(id)
	}
}

// keepDeleted proposes the next step that a deleted queue's entry requires, if any.
func (cs *closings) keepDeleted(id mq.QueueID, entry *meta.TrashEntry) {
	delivered, knowsDelivered := cs.trashed.delivered[id]
	delete(cs.trashed.delivered, id)

	st := cs.state.Queue(id)
	if st == nil || cs.trashed.proposing[id] {
		return
	}

	kept := entry.Queue(id)
	var ops []byte
	mayDelete := true
	switch {
	case !st.IsTrashed():
		if !knowsDelivered {
			delivered = st.HighWater()
		}
		cs.l.statistics.replaceSample(id, queueSample{})
		ops = queue.AppendTrashQueue(nil, id, delivered)
	case st.TrashedSet(queue.DeletionEntry) == nil:
		return
	case entry.Ended:
		ops = queue.AppendErase(nil, id, queue.DeletionEntry, true)
	case !st.IsRecalling() && cs.host.View().QueueByID(kept.Into) != nil:
		ops = appendRecall(nil, id, entry.VHost, kept.Name, queue.Recall{ID: rand.Uint64(), Entry: queue.DeletionEntry}, kept.Into, nil)
		mayDelete = false // the queue stays until its kept messages have arrived
	default:
		return
	}

	cs.trashed.proposing[id] = true
	cs.l.proposer.Add(proposer.Part{Ops: ops, Own: true, Last: mayDelete, Applied: func() {
		delete(cs.trashed.proposing, id)
		cs.continueTrashed(id)
	}})
}

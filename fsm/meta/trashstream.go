package meta

import (
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// A deleted stream stays in its group, unchanged, while an entry of the trash lists it. An undo gives it its record
// back, with the same ID, so its offsets, stored offsets and publishing IDs are the same.
//
// Every View therefore shows a stream as existing, kept or erased. It can go back and forth between the first two, each
// time in one operation, but an erased stream never returns. A group may so erase a stream by any View, provided that
// it takes both the deletion and the lack of an entry from the same one; see View.KeepsStream.

// TrashRestoreStreams is an operation that restores the streams of an entry of the trash, and takes them out of it. It
// leaves out those whose names are taken, and those that an undo is appending to another stream.
type TrashRestoreStreams struct{ ID mq.TrashID }

func (TrashRestoreStreams) code() opcode { return opTrashStreams }

func (o TrashRestoreStreams) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	return o
}

// KeepsStream reports whether a stream is deleted, and can still be restored or appended to another.
func (v *View) KeepsStream(id mq.QueueID) bool {
	e := v.DeletionOf(id)
	return e != nil && !e.Ended && e.Queue(id).Group.Streams()
}

func (v *View) hasStream(id mq.QueueID) bool {
	q := v.QueueByID(id)
	return q != nil && q.IsStream()
}

// KeptStreamsOf returns the streams of a group for which KeepsStream is true, in ascending order.
func (v *View) KeptStreamsOf(g mq.GroupID) (ids []mq.QueueID) {
	for e := range v.Trash() {
		for _, q := range e.Queues {
			if q.Group == g && g.Streams() && !e.Ended {
				ids = append(ids, q.ID)
			}
		}
	}

	slices.Sort(ids)
	return ids
}

// ExistsSince returns the metadata index from which all Views up to the present have the queue. That is the index of
// its declaration, unless it is a restored stream.
func (q *Queue) ExistsSince() uint64 {
	if q.IsStream() {
		return max(DeclaredAt(q.ID), q.Redeclared)
	}
	return DeclaredAt(q.ID)
}

// ExistsSince is Queue.ExistsSince for an ID. It is 0 if the View lacks the queue.
func (v *View) ExistsSince(id mq.QueueID) uint64 {
	if q := v.QueueByID(id); q != nil {
		return q.ExistsSince()
	}
	return 0
}

func (s *State) trashRestoreStreams(op TrashRestoreStreams) Result {
	old := s.trashEntry(op.ID)
	if old == nil || old.Ended || old.VHostVersion != s.vhostVersion(old.VHost) {
		return errResult(NoTrashEntry(op.ID))
	}

	declarations := map[string]QueueDeclare{}
	for _, definition := range old.Definitions() {
		if d, ok := definition.(QueueDeclare); ok {
			declarations[d.Name] = d
		}
	}

	next := *old
	next.Queues = nil
	for _, kept := range old.Queues {
		if s.restoreStream(kept, declarations[kept.Name]) {
			s.trashIndex.delete(keptQueueKey(kept.ID))
		} else {
			next.Queues = append(next.Queues, kept)
		}
	}
	s.putTrash(&next)
	return Result{Value: true}
}

// restoreStream reports whether it has restored a stream.
func (s *State) restoreStream(kept KeptQueue, d QueueDeclare) bool {
	if !kept.Group.Streams() || s.queueByID(kept.Into) != nil {
		return false
	}

	declared, _ := s.queueDeclare(d, kept.ID).Value.(Declared)
	if declared.Created {
		declared.Queue.Redeclared = s.index // no View shares the record yet
	}
	return declared.Created
}

// absorbPartitions makes the deletion of a super stream one entry of the trash. Its partitions were deleted by earlier
// operations of the same log entry, so no View has had their own entries.
func (s *State) absorbPartitions(r *trashRecorder) {
	if r.entry.Kind != TrashedExchange || !isSuperStream(r.exchanges[0]) {
		return
	}

	for serial := s.index << 12; serial < s.opSerial; serial++ {
		e := s.trashEntry(mq.TrashIDOf(serial))
		isOfStream := e != nil && e.Kind == TrashedQueue && len(e.Queues) == 1 && e.Queues[0].Group.Streams()
		if !isOfStream || e.Serial != serial || e.VHostVersion != r.entry.VHostVersion || e.VHost != r.entry.VHost {
			continue
		}

		r.entry.Queues = append(r.entry.Queues, e.Queues...)
		r.after = append(r.after, e.Definitions()...)
		s.removeTrash(e)
	}
}

func isSuperStream(x *Exchange) bool {
	_, isMarked := x.Args.Get("x-super-stream")
	return isMarked
}

package queue

import "warren/mq"

// The metadata log and this log are not ordered against each other, so a leader's View can lack an acknowledged
// change to a queue, such as its pause. The change is therefore followed by its metadata index in this log. Every
// later leader has applied that entry, and delivers nothing from the queue while its View is older.
//
// The index is not copied when the queue moves. The move then commits after the change, and no group serves a
// queue before its leader's View has the move.

// AppendRequireView appends an operation that raises RequiredView of q to at least index.
func AppendRequireView(dst []byte, q mq.QueueID, index uint64) []byte {
	return appendOp(dst, partRequireView, &queueNumber{q, index})
}

// RequiredView returns the lowest index of a View by which a leader may deliver from the queue.
func (q *Queue) RequiredView() uint64 {
	if q.extra == nil {
		return 0
	}
	return q.extra.requiredView
}

func (s *State) requireView(id mq.QueueID, index uint64) {
	s.startCounting() // implied by the snapshot's version
	q := s.ensureQueue(id)
	q.ensureExtra().requiredView = max(q.RequiredView(), index)
}

// restoreRequiredView reads the index in a snapshot. It returns nil if b is malformed.
func (q *Queue) restoreRequiredView(b []byte) []byte {
	index, b := uvarint(b)
	if index != 0 {
		q.ensureExtra().requiredView = index
	}
	return b
}

package queue

import (
	"encoding/binary"
	"errors"

	"warren/mq"
)

// A queue with an epoch belongs to one client, which resumes its deliveries on each new connection; see
// mq.ConsumeSpec.Epoch. The state holds what must outlive both that connection and the leader: the highest epoch,
// and how far each delivery has progressed.

// AppendEpoch appends an operation that raises the Epoch of q to at least epoch.
func AppendEpoch(dst []byte, q mq.QueueID, epoch uint64) []byte {
	return appendOp(dst, partEpoch, &queueNumber{q, epoch})
}

// AppendKeep appends an operation that raises Note.Progress of the live messages of first..last to at least
// progress.
//
//	uvarint len | ...: u8 progress | a range
func AppendKeep(dst []byte, q mq.QueueID, first, last mq.Seq, progress uint8) []byte {
	var buf [2 + 3*binary.MaxVarintLen64]byte
	_, payload, _, _ := nextPart(appendRange(buf[:0], byte(Keep), q, first, last))
	return append(append(dst, byte(Keep), byte(1+len(payload)), progress), payload...)
}

func parseKeep(b []byte) (q mq.QueueID, first, last mq.Seq, progress uint8, err error) {
	if len(b) == 0 || b[0] == 0 || b[0] > mq.NoteMax {
		return 0, 0, 0, 0, errors.New("progress is malformed")
	}
	q, first, last, err = parseRange(b[1:])
	return q, first, last, b[0], err
}

// Epoch returns the highest epoch of the queue's consumers, or 0 if none had one.
func (q *Queue) Epoch() uint64 {
	if q.extra == nil {
		return 0
	}
	return q.extra.epoch
}

func (q *Queue) hasEpoch() bool { return q.Epoch() != 0 }

func (s *State) raiseEpoch(id mq.QueueID, epoch uint64) {
	s.startCounting() // implied by the snapshot's version
	if q := s.ensureQueue(id); q.phase == phaseResident && epoch > q.Epoch() {
		q.ensureExtra().epoch = epoch
		q.setMarks(SameMark(q.highWater))
	}
}

// keep applies a Keep. It ignores a queue without an epoch.
func (s *State) keep(id mq.QueueID, first, last mq.Seq, progress uint8) {
	q := s.mutableQueue(id)
	if q == nil || !q.hasEpoch() {
		return
	}
	for seq, ok := q.Next(first); ok && seq <= last; seq, ok = q.Next(seq + 1) {
		oldDigest := q.noteDigestOf(seq)
		n := q.ensureNote(seq)
		n.Progress = max(n.Progress, progress)
		q.notes.sum += q.noteDigestOf(seq) - oldDigest
	}
}

// restoreEpoch reads the epoch in a snapshot. It returns nil if b is malformed.
func (q *Queue) restoreEpoch(b []byte) []byte {
	epoch, b := uvarint(b)
	if epoch != 0 {
		q.ensureExtra().epoch = epoch
		return b
	}
	q.EachNote(func(_ mq.Seq, n Note) {
		if n.Progress != 0 {
			b = nil
		}
	})
	return b
}

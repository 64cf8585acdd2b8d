package queue

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// A leader decides the deletion of a queue by closing it. The commit of that operation is the deletion: the
// queue stores no later message, and every leader that finds it closed removes it from the metadata. The
// operation is ordered with the enqueues, so it cannot remove a message that is stored after it, however late
// the metadata follow.

// tombstonesMax is how many closed queues a group remembers after their state was deleted. A tombstone
// refuses a late message under a leader whose View still has the queue. Other leaders refuse it themselves.
const tombstonesMax = 1024

// Closure describes the end of a closed queue. It is immutable.
type Closure struct {
	AtMs int64 // the messages that had expired by this time are dead-lettered
	// Address is where the queue's remaining dead letters go. It is opaque, and empty if they are dropped.
	Address []byte
}

// CloseOp closes a queue.
type CloseOp struct {
	Queue mq.QueueID
	Closure
	// If IfUnchanged is set, the operation has no effect if the queue has stored a message after Last.
	IfUnchanged bool
	Last        mq.Seq
	// Held lists, in ascending order, messages that consumers hold. They are removed unless they were rejected,
	// so that no leader takes them for expired messages.
	Held []mq.Seq
}

// AppendClose appends op. It takes effect only in the term in which it was decided, because a later leader may
// have accepted a consumer or a declaration.
func AppendClose(dst []byte, op *CloseOp) []byte { return appendOp(dst, partClose, op) }

func (op *CloseOp) layout(c *fields.Codec) {
	condition := mq.Seq(0)
	if op.IfUnchanged {
		condition = op.Last + 1
	}

	c.Uint(&op.Queue)
	c.Uint(&condition)
	op.Closure.layout(c)
	c.ToEnd(&op.Held, fields.Ascending[mq.Seq](1))

	if c.IsDecoding() {
		op.IfUnchanged, op.Last = condition > 0, condition-1
	}
}

func (cl *Closure) layout(c *fields.Codec) {
	c.Uint(&cl.AtMs)
	c.OwnBytes(&cl.Address)
}

func (s *State) close(op *CloseOp, fx *Effects) {
	if s.IsClosed(op.Queue) {
		return
	}
	q := s.ensureQueue(op.Queue)
	if q.phase != phaseResident || op.IfUnchanged && q.lastSeq != op.Last {
		return
	}
	s.startCounting()
	q.ensureExtra().closure = new(op.Closure)
	for _, seq := range op.Held {
		if _, leaving := q.Handover(seq); !leaving {
			s.remove(q, seq, seq, mq.QueueDeleted, fx)
		}
	}
	fx.Closed = append(fx.Closed, q.id)
}

// Closure returns how the queue was closed, or nil if it is open.
func (q *Queue) Closure() *Closure {
	if q.extra == nil {
		return nil
	}
	return q.extra.closure
}

func (q *Queue) isClosed() bool { return q.Closure() != nil }

// IsClosed reports whether a queue is closed, or was closed and then deleted recently.
func (s *State) IsClosed(id mq.QueueID) bool {
	if q := s.Queue(id); q != nil {
		return q.isClosed()
	}
	return slices.Contains(s.tombstones, id)
}

// ClosedQueues returns the queues for which IsClosed is true.
func (s *State) ClosedQueues() []mq.QueueID {
	ids := slices.Clone(s.tombstones)
	for _, q := range s.sortedQueues {
		if q.isClosed() {
			ids = append(ids, q.id)
		}
	}
	return ids
}

func (s *State) addTombstone(id mq.QueueID) {
	if len(s.tombstones) == tombstonesMax {
		s.tombstones = slices.Delete(s.tombstones, 0, 1)
	}
	s.tombstones = append(s.tombstones, id)
}

func (c *Closure) digest() uint64 {
	return mix(mix(seedNote, uint64(c.AtMs)), uint64(crc32.Checksum(c.Address, castagnoli)))
}

// appendClosures appends the closed queues and the tombstones:
//
//	each closed queue: 1 | uvarint queue | Closure
//	0 | uvarint n | n x uvarint queue
func (s *State) appendClosures(dst []byte) []byte {
	for _, q := range s.sortedQueues {
		if q.isClosed() {
			dst = fields.Encode(binary.AppendUvarint(append(dst, 1), uint64(q.id)), q.Closure().layout)
		}
	}
	dst = binary.AppendUvarint(append(dst, 0), uint64(len(s.tombstones)))
	for _, id := range s.tombstones {
		dst = binary.AppendUvarint(dst, uint64(id))
	}
	return dst
}

// restoreClosures reads the output of appendClosures. It returns the rest of b, or nil if b is malformed.
func (s *State) restoreClosures(b []byte) []byte {
	for len(b) > 0 && b[0] == 1 {
		id, rest := uvarint(b[1:])
		var closure Closure
		rest = restoreFields(rest, closure.layout)
		q := s.byID[mq.QueueID(id)]
		if b = rest; b == nil || q == nil || q.isClosed() || q.phase != phaseResident {
			return nil
		}
		s.markDirty(q)
		q.ensureExtra().closure = &closure
	}
	if len(b) == 0 || b[0] != 0 {
		return nil
	}
	n, b := uvarint(b[1:])
	if n > tombstonesMax {
		return nil
	}
	for range n {
		var id uint64
		id, b = uvarint(b)
		s.tombstones = append(s.tombstones, mq.QueueID(id))
	}
	return b
}

package queue

import (
	"encoding/binary"
	"errors"

	"warren/mq"
)

// Past is what had happened to a message before it came here: it was in a queue that a
// backup was made of.
type Past struct {
	Delivered        bool   // somebody may have had it
	Failed, Acquired uint32 // see Note
	DueMs            int64  // see Queue.Due
}

// The bits of a Past.
const (
	historyDelivered = 1
	historyCounts    = 2
)

// Restored is a message that entered a queue with a past.
type Restored struct {
	Queue mq.QueueID
	Seq   mq.Seq
	DueMs int64
}

var errHistory = errors.New("past of a message is malformed")

// AppendPast appends the past of the message that the operation before it in the same
// batch brings. Both are in one entry, so no replica and no consumer sees the message
// without it. It does nothing if that message did not enter, so that a batch that is
// refused in part, and one that is sent again, leave all replicas with the same.
//
//	uvarint len | ...: u8 bits | with historyCounts: uvarint failed | uvarint acquired | uvarint due time
func AppendPast(dst []byte, p Past) []byte {
	b := make([]byte, 1, 24)
	if p.Delivered {
		b[0] |= historyDelivered
	}
	if p.Acquired != 0 {
		b[0] |= historyCounts
		b = binary.AppendUvarint(b, uint64(p.Failed))
		b = binary.AppendUvarint(b, uint64(p.Acquired))
		b = binary.AppendUvarint(b, uint64(p.DueMs))
	}
	return append(append(dst, byte(EnqueuedPast), byte(len(b))), b...)
}

func parseHistory(b []byte) (p Past, err error) {
	if len(b) == 0 || b[0] > historyDelivered|historyCounts {
		return p, errHistory
	}
	bits, b := b[0], b[1:]
	p.Delivered = bits&historyDelivered != 0
	if bits&historyCounts != 0 {
		if p.Failed, p.Acquired, b = parseCounts(b); p.Acquired == 0 {
			return p, errHistory
		}
		if p.DueMs, b = parseDue(b); b == nil {
			return p, errHistory
		}
	}
	if len(b) != 0 {
		return p, errHistory
	}
	return p, nil
}

// restoreHistory gives a past to the messages that the operation before it put into queues.
func (s *State) restoreHistory(p Past, entered []Enqueued, fx *Effects) {
	for i := range entered {
		m := &entered[i]
		q := s.mutableQueue(m.Queue)
		if q == nil || m.Buried {
			continue
		}
		if p.Delivered {
			q.highWater = max(q.highWater, m.Seq)
		}
		if p.Acquired != 0 {
			q.countReturn(Returned{Queue: m.Queue, Seq: m.Seq, Failed: p.Failed, Acquired: p.Acquired, DueMs: p.DueMs}, true, fx)
		}
		fx.Restored = append(fx.Restored, Restored{m.Queue, m.Seq, p.DueMs})
	}
}

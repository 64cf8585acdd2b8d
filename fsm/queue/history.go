package queue

import (
	"encoding/binary"
	"errors"

	"warren/mq"
)

// DeliveryHistory is the delivery state that a message had in the queue from which it was backed up.
type DeliveryHistory struct {
	Delivered        bool   // a consumer may have received it
	Failed, Acquired uint32 // see Note
	DueMs            int64  // see Queue.Due
}

// Flags of an encoded DeliveryHistory.
const (
	historyDelivered = 1
	historyCounts    = 2
)

// Restored is a message that was enqueued with a DeliveryHistory.
type Restored struct {
	Queue mq.QueueID
	Seq   mq.Seq
	DueMs int64
}

var errHistory = errors.New("past of a message is malformed")

// AppendHistory appends the history of the message that the previous operation of the batch enqueues. Both
// operations are in one log entry, so no replica or consumer sees the message without its history. The
// operation has no effect if the message was not enqueued, so partly refused and resent batches leave all
// replicas in the same state.
//
//	uvarint len | ...: u8 bits | with historyCounts: uvarint failed | uvarint acquired | uvarint due time
func AppendHistory(dst []byte, p DeliveryHistory) []byte {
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
	return append(append(dst, byte(EnqueuedHistory), byte(len(b))), b...)
}

func parseHistory(b []byte) (p DeliveryHistory, err error) {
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

// restoreHistory applies p to the messages that the previous operation enqueued.
func (s *State) restoreHistory(p DeliveryHistory, enqueued []Enqueued, fx *Effects) {
	for i := range enqueued {
		m := &enqueued[i]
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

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
	DueMs            int64  // see Queue.DueTime
	Annotations      string // see Queue.Annotations
}

// Flags of an encoded DeliveryHistory.
const (
	historyDelivered   = 1
	historyCounts      = 2
	historyAnnotations = 4 // since feature level 19
)

// Restored reports a message that was enqueued from a backup, together with its DeliveryHistory.
type Restored struct {
	Queue mq.QueueID
	Seq   mq.Seq
	DueMs int64
}

var errHistory = errors.New("malformed delivery history")

// AppendHistory appends the history of the message that the previous operation of the batch enqueues. Both
// operations are in one log entry, so no replica or consumer sees the message without its history. The
// operation has no effect if the message was not enqueued, so partly refused and resent batches leave all
// replicas in the same state.
//
//	uvarint len | ...: u8 bits | with historyCounts: uvarint failed | uvarint acquired | uvarint due time
//	                   | with historyAnnotations: uvarint len | annotations
func AppendHistory(dst []byte, history DeliveryHistory) []byte {
	b := make([]byte, 1, 24)
	if history.Delivered {
		b[0] |= historyDelivered
	}
	if history.Acquired != 0 {
		b[0] |= historyCounts
		b = binary.AppendUvarint(b, uint64(history.Failed))
		b = binary.AppendUvarint(b, uint64(history.Acquired))
		b = binary.AppendUvarint(b, uint64(history.DueMs))
	}
	if history.Annotations != "" {
		b[0] |= historyAnnotations
		b = appendAnnotations(b, history.Annotations)
	}
	return append(binary.AppendUvarint(append(dst, byte(EnqueuedHistory)), uint64(len(b))), b...)
}

func parseHistory(b []byte) (history DeliveryHistory, err error) {
	if len(b) == 0 || b[0] > historyDelivered|historyCounts|historyAnnotations {
		return history, errHistory
	}
	bits, b := b[0], b[1:]
	history.Delivered = bits&historyDelivered != 0
	if bits&historyCounts != 0 {
		if history.Failed, history.Acquired, b = parseCounts(b); history.Acquired == 0 {
			return history, errHistory
		}
		if history.DueMs, b = parseDueTime(b); b == nil {
			return history, errHistory
		}
	}
	if bits&historyAnnotations != 0 {
		var annotations []byte
		if annotations, b = parseAnnotations(b); b == nil {
			return history, errHistory
		}
		history.Annotations = string(annotations)
	}
	if len(b) != 0 {
		return history, errHistory
	}
	return history, nil
}

// restoreHistory applies history to the messages that the previous operation enqueued.
func (s *State) restoreHistory(history DeliveryHistory, enqueued []Enqueued, fx *Effects) {
	for i := range enqueued {
		m := &enqueued[i]
		q := s.mutableQueue(m.Queue)
		if q == nil || m.Buried {
			continue
		}
		if history.Delivered {
			q.highWater = max(q.highWater, m.Seq)
		}
		if history.Acquired != 0 {
			q.countReturn(Returned{Queue: m.Queue, Seq: m.Seq, Failed: history.Failed, Acquired: history.Acquired, DueMs: history.DueMs}, true, fx)
		}
		if history.Annotations != "" {
			s.startCounting()
			q.annotateIfSpace(m.Seq, history.Annotations, new(s.AnnotationSpace(q)))
		}
		fx.Restored = append(fx.Restored, Restored{m.Queue, m.Seq, history.DueMs})
	}
}

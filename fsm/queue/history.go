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
	// Address is the Handover.Address of a message that was a waiting dead letter, and otherwise empty.
	Address string
}

// Flags of an encoded DeliveryHistory.
const (
	historyDelivered   = 1
	historyCounts      = 2
	historyAnnotations = 4
	historyAddress     = 8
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
//	                   | with historyAddress: address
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
	if history.Address != "" {
		b[0] |= historyAddress
		b = append(b, history.Address...)
	}
	return append(binary.AppendUvarint(append(dst, byte(EnqueuedHistory)), uint64(len(b))), b...)
}

func parseHistory(b []byte) (history DeliveryHistory, err error) {
	if len(b) == 0 || b[0] > historyDelivered|historyCounts|historyAnnotations|historyAddress {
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
	history.Address = string(b)
	if (len(b) != 0) != (bits&historyAddress != 0) {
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
			q.raiseMarks(SameMark(m.Seq))
		}
		returns := len(fx.Returned)
		if history.Acquired != 0 {
			q.countReturn(Returned{Queue: m.Queue, Seq: m.Seq, Failed: history.Failed, Acquired: history.Acquired, DueMs: history.DueMs}, true, fx)
		}
		if history.Annotations != "" {
			s.startCounting()
			q.annotateIfSpace(m.Seq, history.Annotations, new(s.AnnotationSpace(q)))
		}
		if history.Address != "" {
			fx.Returned = fx.Returned[:returns] // a dead letter keeps its counts, but is not requeued
			s.beginRestoredHandover(q, m.Seq, history.Address)
			fx.RestoredLetters = append(fx.RestoredLetters, HandedOver{Queue: m.Queue, Seq: m.Seq})
			continue
		}
		fx.Restored = append(fx.Restored, Restored{m.Queue, m.Seq, history.DueMs})
	}
}

// beginRestoredHandover makes a message that was just enqueued a waiting dead letter.
//
// Unlike a Begin, this is safe in any term: the message and its record appear in the same entry, so no leader can
// have delivered it. The record is the one that a Begin leaves, so snapshots, digests and later leaders need no
// special case. It has no ticket, and so does not depend on the receipts of the cluster that was backed up. A
// repeated restore enqueues nothing, and therefore begins no second handover.
func (s *State) beginRestoredHandover(q *Queue, seq mq.Seq, address string) {
	s.startCounting() // older snapshot versions have no handovers
	previous, _ := q.Handover(seq - 1)
	shared := previous.Address
	if string(shared) != address {
		shared = []byte(address)
	}
	q.putHandover(Handover{Queue: q.id, Seq: seq, Address: shared, Turn: s.nextTurn()})
}

package queue

import (
	"encoding/binary"
	"errors"

	"warren/mq"
)

// AppendReturn appends the return counts of messages of q, in ascending seq order. The counts are totals, not
// increments, so the part is valid in any term and any leader may propose it again.
func AppendReturn(dst []byte, q mq.QueueID, returned []Returned) []byte {
	return appendReturn(dst, partReturn, q, returned)
}

// AppendReturnDelayed is like AppendReturn, but also replaces each message's due time, possibly with 0 (see
// Queue.DueTime). AppendReturn leaves the due time unchanged.
func AppendReturnDelayed(dst []byte, q mq.QueueID, returned []Returned) []byte {
	return appendReturn(dst, partReturnDelayed, q, returned)
}

func appendReturn(dst []byte, opcode byte, q mq.QueueID, returned []Returned) []byte {
	n := uvarintLen(uint64(q)) + uvarintLen(uint64(len(returned)))
	prev := mq.Seq(0)
	for _, r := range returned {
		n += uvarintLen(uint64(r.Seq-prev)) + uvarintLen(uint64(r.Failed)) + uvarintLen(uint64(r.Acquired))
		if opcode == partReturnDelayed {
			n += uvarintLen(uint64(r.DueMs))
		}
		prev = r.Seq
	}
	dst = append(dst, opcode)
	dst = binary.AppendUvarint(dst, uint64(n))
	dst = binary.AppendUvarint(dst, uint64(q))
	dst = binary.AppendUvarint(dst, uint64(len(returned)))
	prev = 0
	for _, r := range returned {
		dst = binary.AppendUvarint(dst, uint64(r.Seq-prev))
		dst = binary.AppendUvarint(dst, uint64(r.Failed))
		dst = binary.AppendUvarint(dst, uint64(r.Acquired))
		if opcode == partReturnDelayed {
			dst = binary.AppendUvarint(dst, uint64(r.DueMs))
		}
		prev = r.Seq
	}
	return dst
}

var errReturn = errors.New("return is malformed")

func checkReturn(b []byte, withDue bool) error {
	_, b = uvarint(b)
	n, b := uvarint(b)
	if b == nil || n > uint64(len(b)) {
		return errReturn
	}
	var seq uint64
	for range n {
		var r Returned
		var distance uint64
		distance, b = uvarint(b)
		r.Failed, r.Acquired, b = parseCounts(b)
		if withDue {
			_, b = parseDueTime(b)
		}
		if b == nil || distance == 0 || seq+distance < seq || r.Failed|r.Acquired == 0 {
			return errReturn
		}
		seq += distance
	}
	if len(b) != 0 {
		return errReturn
	}
	return nil
}

// countReturns applies the validated payload of a partReturn or, if withDue, a partReturnDelayed.
func (s *State) countReturns(b []byte, withDue bool, fx *Effects) {
	id, b := uvarint(b)
	n, b := uvarint(b)
	q := s.mutableQueue(mq.QueueID(id))
	if q == nil {
		return
	}
	r := Returned{Queue: q.id}
	for range n {
		var distance uint64
		distance, b = uvarint(b)
		r.Seq += mq.Seq(distance)
		r.Failed, r.Acquired, b = parseCounts(b)
		if withDue {
			r.DueMs, b = parseDueTime(b)
		}
		q.countReturn(r, withDue, fx)
	}
}

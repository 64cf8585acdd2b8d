package queue

import (
	"cmp"
	"slices"

	"warren/mq"
)

// A returned message may be delayed until a wall-clock due time that its leader computed. The state only
// stores that time, in the note that counts the return, so that the next leader uses the same time.

// dueMax is the latest due time. It leaves headroom so that additions do not overflow.
const dueMax = 1 << 62

// Due returns when a message may be redelivered, in Unix milliseconds, or 0 if its last return had no delay.
// A due time that has passed is kept until the next return.
func (q *Queue) Due(seq mq.Seq) int64 {
	if c, k := q.findNote(seq); c != nil && c.due != nil {
		return c.due[k]
	}
	return 0
}

// EachDue calls f with every message that has a due time, in the order of seqs.
func (q *Queue) EachDue(f func(seq mq.Seq, dueMs int64)) {
	q.eachNote(func(seq mq.Seq, _ Note, dueMs int64) {
		if dueMs != 0 {
			f(seq, dueMs)
		}
	})
}

// mergeDue records the due time of a return. The return with the higher count wins, and for equal counts the
// later time. The result is therefore independent of repeated or reordered returns.
func (q *Queue) mergeDue(seq mq.Seq, dueMs int64, recorded, acquired uint32) {
	switch cmp.Compare(acquired, recorded) {
	case 1:
		q.setDue(seq, dueMs)
	case 0:
		q.setDue(seq, max(dueMs, q.Due(seq)))
	}
}

// setDue sets the due time of a message that has a note. 0 clears it.
func (q *Queue) setDue(seq mq.Seq, dueMs int64) {
	c, k := q.findNote(seq)
	if c.due == nil && dueMs != 0 {
		c.due = make([]int64, len(c.notes), cap(c.notes))
	}
	if c.due != nil {
		c.due[k] = dueMs
	}
}

// hasDue reports whether any message has a due time.
func (q *Queue) hasDue() bool {
	return q.notes != nil && slices.ContainsFunc(q.notes.chunks, func(c noteChunk) bool {
		return slices.ContainsFunc(c.due, func(dueMs int64) bool { return dueMs != 0 })
	})
}

// parseDue decodes a due time. rest is nil if b is malformed.
func parseDue(b []byte) (dueMs int64, rest []byte) {
	n, b := uvarint(b)
	if b == nil || n > dueMax {
		return 0, nil
	}
	return int64(n), b
}

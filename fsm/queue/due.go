package queue

import (
	"cmp"

	"warren/mq"
)

// A returned message may be delayed until a wall-clock due time that the leader computed. The state only
// stores that time, next to the message's return counts (Note), so that the next leader uses the same time.

// dueTimeMax is the latest due time. It leaves headroom so that additions do not overflow.
const dueTimeMax = 1 << 62

// DueTime returns when a message may be redelivered, in Unix milliseconds, or 0 if its last return had no delay.
// A due time that has passed is kept until the next return.
func (q *Queue) DueTime(seq mq.Seq) int64 {
	if c, k := q.findNote(seq); c != nil && c.dueTimes != nil {
		return c.dueTimes[k]
	}
	return 0
}

// EachDueTime calls f with every message that has a due time, in the order of seqs.
func (q *Queue) EachDueTime(f func(seq mq.Seq, dueMs int64)) {
	q.eachNote(func(seq mq.Seq, _ Note, dueMs int64) {
		if dueMs != 0 {
			f(seq, dueMs)
		}
	})
}

// mergeDueTime records the due time of a return. The return with the higher count wins, and for equal counts the
// later time. The result is therefore independent of repeated or reordered returns.
func (q *Queue) mergeDueTime(seq mq.Seq, dueMs int64, recordedCount, newCount uint32) {
	switch cmp.Compare(newCount, recordedCount) {
	case 1:
		q.setDueTime(seq, dueMs)
	case 0:
		q.setDueTime(seq, max(dueMs, q.DueTime(seq)))
	}
}

// setDueTime sets the due time of a message that has a note. 0 clears it.
func (q *Queue) setDueTime(seq mq.Seq, dueMs int64) {
	c, k := q.findNote(seq)
	if c.dueTimes == nil && dueMs != 0 {
		c.dueTimes = make([]int64, len(c.notes), cap(c.notes))
	}
	if c.dueTimes != nil {
		c.dueTimes[k] = dueMs
	}
}

// parseDueTime decodes a due time. rest is nil if b is malformed.
func parseDueTime(b []byte) (dueMs int64, rest []byte) {
	n, b := uvarint(b)
	if b == nil || n > dueTimeMax {
		return 0, nil
	}
	return int64(n), b
}

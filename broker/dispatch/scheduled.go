package dispatch

import (
	"math"

	"warren/mq"
)

// A scheduled message is stored in its queue, but is never delivered. When it is due, the leader withdraws it, and a copy
// arrives at the queue's end. The counts that callers pass to a Queue must leave it out.

// Schedule sets aside a live seq until it is withdrawn or settled. It returns false if the seq is scheduled or withdrawn already.
func (q *Queue) Schedule(seq mq.Seq) bool {
	s := q.slots.get(seq)
	if s == slotScheduled || s >= holderBase {
		return false
	}

	q.uncountUnheld(s)
	q.slots.set(seq, slotScheduled)
	q.nScheduled++
	if q.OnHold != nil {
		q.OnHold(seq, true)
	}
	return true
}

// Scheduled returns the number of scheduled seqs.
func (q *Queue) Scheduled() int { return q.nScheduled }

// IsScheduled reports whether seq is scheduled.
func (q *Queue) IsScheduled(seq mq.Seq) bool { return q.slots.get(seq) == slotScheduled }

// EachScheduled calls f for each scheduled seq, in ascending order.
func (q *Queue) EachScheduled(f func(mq.Seq)) {
	q.slots.each(0, math.MaxUint64, func(seq mq.Seq, s slot) bool {
		if s == slotScheduled {
			f(seq)
		}
		return true
	})
}

// FirstUnscheduled returns the lowest live seq that has not been seen scheduled.
func (q *Queue) FirstUnscheduled(live Live) (mq.Seq, bool) {
	seq, ok := live.Next(max(1, q.firstUnscheduled))
	for ok && q.IsScheduled(seq) {
		q.firstUnscheduled = seq + 1
		seq, ok = live.Next(seq + 1)
	}
	return seq, ok
}

package dispatch

import (
	"math"

	"warren/mq"
)

// Checkout times are kept in a second table, at 4 bytes per message, and only once a consumer has a timeout.

// SetTime advances the clock. The caller chooses the unit; times start at 1 and never decrease. The first
// call starts the recording of checkout times, and messages that are already checked out count from then.
func (q *Queue) SetTime(now uint32) {
	q.now = max(q.now, now)
	if q.checkoutTimes != nil {
		return
	}
	q.checkoutTimes = &slotTable{}
	q.slots.each(0, math.MaxUint64, func(seq mq.Seq, s slot) bool {
		if s >= holderBase {
			q.checkoutTimes.set(seq, slot(q.now))
		}
		return true
	})
}

// RequeueTimedOut requeues the messages held for longer than their consumer's Timeout and calls onRequeue for
// each. It skips messages with an uncommitted settlement, and those of suspended incarnations, which cannot
// be notified. It returns the time at which it must be called again; pending is false if no further call is
// needed.
func (q *Queue) RequeueTimedOut(onRequeue func(Key, mq.Seq)) (next uint32, pending bool) {
	if q.checkoutTimes == nil {
		return 0, false
	}
	q.checkoutTimes.each(0, math.MaxUint64, func(seq mq.Seq, checkedOutAt slot) bool {
		s := q.slots.get(seq)
		i, held := s.holderIndex()
		if !held || s&flagSettling != 0 || q.holders[i].Timeout == 0 {
			return true
		}
		h := &q.holders[i]
		// Add one, because the checkout may have been at the end of a time unit.
		due := uint64(checkedOutAt) + uint64(h.Timeout) + 1
		switch {
		case due > uint64(q.now):
			next, pending = minDeadline(next, pending, due)
		case h.suspended:
			next, pending = minDeadline(next, pending, uint64(q.now)+1)
		default:
			k := h.Key // requeueing its last seq may free the holder
			q.markOverdue(seq, h)
			q.requeueHeld(seq, s)
			onRequeue(k, seq)
		}
		return true
	})
	return next, pending
}

// Backdate records that k has held seq for the given time, which includes the time under earlier leaders.
func (q *Queue) Backdate(k Key, seq mq.Seq, age uint32) {
	holder, held := q.Holder(seq)
	if held && holder == k && q.checkoutTimes != nil {
		q.checkoutTimes.set(seq, slot(q.now-min(age, q.now-1)))
	}
}

// RecordProgress records that k is still working on seqs. Their timeouts start again, and k does not count as idle.
func (q *Queue) RecordProgress(k Key, seqs []mq.Seq) {
	for _, seq := range seqs {
		q.Backdate(k, seq, 0)
	}
	if i, isKnown := q.byKey[k]; isKnown {
		q.holders[i].idleSinceMs = 0
	}
}

// minDeadline returns the earlier of next and due. next is valid only if hasNext is set.
func minDeadline(next uint32, hasNext bool, due uint64) (uint32, bool) {
	if d := uint32(min(due, math.MaxUint32)); !hasNext || d < next {
		return d, true
	}
	return next, true
}

func (q *Queue) recordCheckoutTime(seq mq.Seq) {
	if q.checkoutTimes != nil {
		q.checkoutTimes.set(seq, slot(q.now))
	}
}

func (q *Queue) clearCheckoutTime(seq mq.Seq) {
	if q.checkoutTimes != nil {
		q.checkoutTimes.set(seq, slotNone)
	}
}

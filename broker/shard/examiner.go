package shard

import (
	"warren/internal/budget"
	"warren/mq"
	"warren/storage/segment"
)

// examinedBytesMax bounds the headers in a slice: the messages that are examined in one hold of the shard's lock. As for
// expiry, WithdrawnMax bounds their number.
const examinedBytesMax = 1 << 20

// examiner reads the headers of stored messages, for their keys and their schedules. All queues share the current slice,
// so its size does not grow with their number.
type examiner struct {
	featureBase
	sliceMessages, sliceBytes int
	awaitingSlice             []*leaderQueue // in the order of their turns
	isSliceScheduled          bool
}

type queueExamination struct{ awaitsSlice, awaitsDisk bool }

// examine calls visit for each message that next names. It returns false if it must wait for a later slice, or for the
// disk; the queue is then dispatched again. The first message does not count for the slice, so a queue that keeps up
// never waits for the backlog of another.
func (xm *examiner) examine(q *leaderQueue, next func() (mq.Seq, bool), visit func(mq.Seq, segment.Record)) (isComplete bool) {
	for isFirst := true; ; isFirst = false {
		seq, ok := next()
		if !ok {
			return true
		}
		if !isFirst && xm.hasSliceEnded() {
			xm.awaitSlice(q)
			return false
		}

		if !xm.bodies.ResidentOrExamine(uint64(q.id), uint64(seq)) {
			q.examination.awaitsDisk = true
			return false
		}
		if q.examination.awaitsDisk { // a load begins a slice, because its messages may be evicted before the next one
			q.examination.awaitsDisk, xm.sliceMessages, xm.sliceBytes = false, 0, 0
		}

		r := mustExist(xm.bodies.Peek(uint64(q.id), uint64(seq)))
		if !isFirst {
			xm.sliceMessages, xm.sliceBytes = xm.sliceMessages+1, xm.sliceBytes+len(mq.Content(r.Body).Head())
		}
		visit(seq, r)
	}
}

func (xm *examiner) hasSliceEnded() bool {
	return xm.sliceMessages >= xm.withdrawnMax() || xm.sliceBytes >= examinedBytesMax
}

// awaitSlice gives a queue a turn in a later slice; see leader.scheduleSlice.
func (xm *examiner) awaitSlice(q *leaderQueue) {
	if !q.examination.awaitsSlice {
		q.examination.awaitsSlice, xm.awaitingSlice = true, append(xm.awaitingSlice, q)
	}
}

// scheduleSlice follows a dispatch. It sets a timer if a queue waits for the next slice.
func (l *leader) scheduleSlice() {
	xm := l.examiner
	if len(xm.awaitingSlice) > 0 && !xm.isSliceScheduled {
		xm.isSliceScheduled = true
		l.after(0, l.runSlice)
	}
}

// runSlice begins a slice, and dispatches the waiting queues in turn until it ends.
func (l *leader) runSlice() {
	xm := l.examiner
	xm.sliceMessages, xm.sliceBytes = 0, 0
	for len(xm.awaitingSlice) > 0 && !xm.hasSliceEnded() {
		q := xm.awaitingSlice[0]
		xm.awaitingSlice[0], xm.awaitingSlice = nil, xm.awaitingSlice[1:]
		q.examination.awaitsSlice = false
		if l.stillServes(q) {
			l.markDirty(q)
			l.dispatch()
		}
	}

	xm.isSliceScheduled = false
	l.scheduleSlice()
}

// mayIndexGrow reports whether an index of messages may take more memory. It is charged for chargedBytes, and has bytes by
// now. Each takes at most half of the budget that the others leave, so one large queue does not starve them.
func (c *core) mayIndexGrow(bytes, chargedBytes int64) bool {
	account := c.budget.Account(budget.MessageKeys)
	return 2*bytes < account.Limit()-account.Used()+chargedBytes
}

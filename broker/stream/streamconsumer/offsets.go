package streamconsumer

import (
	"warren/internal/ordered"
	"warren/mq"
)

// offsetTracker holds the offsets that a consumer has not finished. All others below next are settled,
// filtered out, or removed by retention.
type offsetTracker struct {
	next      uint64                        // the first offset that was never delivered
	unsettled ordered.Map[uint64, attempts] // delivered
	requeued  ordered.Map[uint64, attempts] // to be delivered again
}

// attempts counts the deliveries of a message that a consumer has returned, and those of them that failed.
type attempts struct{ returned, failed uint32 }

// add returns the counts after another return.
func (a attempts) add(v mq.Verdict) attempts {
	if v != mq.Unsent {
		a.returned++
	}
	if v == mq.Fail {
		a.failed++
	}
	return a
}

// nextDue returns the offset of the next delivery, or a lower one.
func (l *offsetTracker) nextDue() uint64 {
	if offset, _, ok := l.requeued.First(); ok {
		return offset
	}
	return l.next
}

func (l *offsetTracker) lowestUnfinished() uint64 {
	if offset, _, ok := l.unsettled.First(); ok {
		return min(offset, l.nextDue())
	}
	return l.nextDue()
}

// advanceTo reports whether the message at offset is due. The cursor reached it from nextDue, so retention
// has removed any messages in between.
func (l *offsetTracker) advanceTo(offset uint64) bool {
	if offset > l.nextDue() {
		l.requeued.DeleteRange(0, offset-1)
	}
	return offset >= l.nextDue()
}

// takeDue moves past a due message, and returns its earlier deliveries.
func (l *offsetTracker) takeDue(offset uint64) (earlier attempts) {
	if l.requeued.Len() == 0 {
		l.next = offset + 1
	} else {
		_, earlier, _ = l.requeued.First()
		l.requeued.Delete(offset)
	}
	return earlier
}

// recordDelivery records the delivery of a due message, and returns the earlier ones.
func (l *offsetTracker) recordDelivery(offset uint64) (earlier attempts) {
	earlier = l.takeDue(offset)
	l.unsettled.Set(offset, earlier)
	return earlier
}

// settle ends a delivery. ok is false if it was already settled.
func (l *offsetTracker) settle(offset uint64) (earlier attempts, ok bool) {
	earlier, ok = l.unsettled.Get(offset)
	l.unsettled.Delete(offset)
	return earlier, ok
}

// requeue makes a settled message due again.
func (l *offsetTracker) requeue(offset uint64, earlier attempts) { l.requeued.Set(offset, earlier) }

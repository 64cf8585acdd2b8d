package streamconsumer

import "warren/internal/ordered"

// offsetTracker holds the offsets that a consumer has not finished. All others below next are settled,
// filtered out, or removed by retention. The values of its maps are the redelivered flags.
type offsetTracker struct {
	next      uint64                    // the first offset that was never delivered
	unsettled ordered.Map[uint64, bool] // delivered
	requeued  ordered.Map[uint64, bool] // to be delivered again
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

// takeDue moves past a due message, and reports whether it was delivered before.
func (l *offsetTracker) takeDue(offset uint64) (redelivered bool) {
	if l.requeued.Len() == 0 {
		l.next = offset + 1
	} else {
		_, redelivered, _ = l.requeued.First()
		l.requeued.Delete(offset)
	}
	return redelivered
}

// recordDelivery records the delivery of a due message, and reports whether it is a redelivery.
func (l *offsetTracker) recordDelivery(offset uint64) (redelivered bool) {
	redelivered = l.takeDue(offset)
	l.unsettled.Set(offset, redelivered)
	return redelivered
}

// settle ends a delivery. ok is false if it was already settled.
func (l *offsetTracker) settle(offset uint64) (redelivered, ok bool) {
	redelivered, ok = l.unsettled.Get(offset)
	l.unsettled.Delete(offset)
	return redelivered, ok
}

// requeue makes a settled message due again.
func (l *offsetTracker) requeue(offset uint64, redelivered bool) { l.requeued.Set(offset, redelivered) }

package streamconsumer

import "warren/internal/ordered"

// ledger has the offsets that a consumer has not finished. All others below next are settled, filtered
// out, or removed by retention. The values of its maps say whether the client has had a message before.
type ledger struct {
	next      uint64                    // the first offset that was never delivered
	unsettled ordered.Map[uint64, bool] // delivered
	again     ordered.Map[uint64, bool] // to be delivered again
}

// due returns the offset of the next delivery, or a lower one.
func (l *ledger) due() uint64 {
	if offset, _, ok := l.again.First(); ok {
		return offset
	}
	return l.next
}

// floor returns the highest offset below which all is finished.
func (l *ledger) floor() uint64 {
	if offset, _, ok := l.unsettled.First(); ok {
		return min(offset, l.due())
	}
	return l.due()
}

// reach reports whether a message is due. The cursor has come to it from due, so retention has removed
// the messages in between.
func (l *ledger) reach(offset uint64) bool {
	if offset > l.due() {
		l.again.DeleteRange(0, offset-1)
	}
	return offset >= l.due()
}

// deliver records the delivery of a due message, and reports whether the client has had it before.
func (l *ledger) deliver(offset uint64) (repeated bool) {
	if l.again.Len() == 0 {
		l.next = offset + 1
	} else {
		_, repeated, _ = l.again.First()
		l.again.Delete(offset)
	}
	l.unsettled.Set(offset, repeated)
	return repeated
}

// settle ends a delivery. ok is false if it has ended before.
func (l *ledger) settle(offset uint64) (repeated, ok bool) {
	repeated, ok = l.unsettled.Get(offset)
	l.unsettled.Delete(offset)
	return repeated, ok
}

// repeat makes a settled message due again.
func (l *ledger) repeat(offset uint64, repeated bool) { l.again.Set(offset, repeated) }

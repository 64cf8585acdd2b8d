package streamconsumer

import (
	"cmp"
	"slices"
)

// ledger has the offsets that a consumer has not finished. All others below next are settled, filtered
// out, or removed by retention.
type ledger struct {
	next      uint64  // the first offset that was never delivered
	delivered []entry // by offset; the first is not settled
	unsettled int     // of those
	again     []entry // to be delivered again, by offset
}

type entry struct {
	offset            uint64
	repeated, settled bool
}

func search(entries []entry, offset uint64) (int, bool) {
	return slices.BinarySearchFunc(entries, offset, func(e entry, offset uint64) int { return cmp.Compare(e.offset, offset) })
}

// due returns the offset of the next delivery, or a lower one.
func (l *ledger) due() uint64 {
	if len(l.again) > 0 {
		return l.again[0].offset
	}
	return l.next
}

// floor returns the highest offset below which all is finished.
func (l *ledger) floor() uint64 {
	if len(l.delivered) > 0 {
		return min(l.delivered[0].offset, l.due())
	}
	return l.due()
}

// reach reports whether a message is due. The cursor has come to it from due, so retention has removed
// the messages in between.
func (l *ledger) reach(offset uint64) bool {
	for len(l.again) > 0 && l.again[0].offset < offset {
		l.again = l.again[1:]
	}
	return offset >= l.due()
}

// deliver records the delivery of a due message, and reports whether the client has had it before.
func (l *ledger) deliver(offset uint64) (repeated bool) {
	l.unsettled++
	if len(l.again) == 0 {
		l.delivered, l.next = append(l.delivered, entry{offset: offset}), offset+1
		return false
	}
	e := l.again[0]
	l.again = l.again[1:]
	if i, found := search(l.delivered, offset); found {
		l.delivered[i] = e
	} else {
		l.delivered = slices.Insert(l.delivered, i, e)
	}
	return e.repeated
}

// settle ends a delivery. ok is false if it has ended before.
func (l *ledger) settle(offset uint64) (repeated, ok bool) {
	i, found := search(l.delivered, offset)
	if !found || l.delivered[i].settled {
		return false, false
	}
	repeated, l.delivered[i].settled = l.delivered[i].repeated, true
	l.unsettled--
	for len(l.delivered) > 0 && l.delivered[0].settled {
		l.delivered = l.delivered[1:]
	}
	if len(l.delivered) > 2*l.unsettled+64 { // one old delivery must not keep all later ones
		l.delivered = slices.DeleteFunc(l.delivered, func(e entry) bool { return e.settled })
	}
	return repeated, true
}

// repeat makes a settled message due again.
func (l *ledger) repeat(offset uint64, repeated bool) {
	i, _ := search(l.again, offset)
	l.again = slices.Insert(l.again, i, entry{offset: offset, repeated: repeated})
}

package handover

import (
	"encoding/binary"
	"iter"

	"warren/mq"
)

// SeqList is a first-in, first-out list of seqs. A seq that is near its predecessor takes one byte. The zero
// value is an empty list.
type SeqList struct {
	distances  []byte // a varint for each seq
	popped     mq.Seq // the seq from which the first distance counts
	lastPushed mq.Seq
	n          int
}

// Len returns the number of seqs.
func (l *SeqList) Len() int { return l.n }

// Push appends a seq.
func (l *SeqList) Push(seq mq.Seq) {
	l.distances = binary.AppendVarint(l.distances, int64(seq-l.lastPushed))
	l.lastPushed = seq
	l.n++
}

// First returns the first seq. The list must not be empty.
func (l *SeqList) First() mq.Seq {
	distance, _ := binary.Varint(l.distances)
	return l.popped + mq.Seq(distance)
}

// Pop removes and returns the first seq. The list must not be empty.
func (l *SeqList) Pop() mq.Seq {
	distance, size := binary.Varint(l.distances)
	l.distances, l.popped = l.distances[size:], l.popped+mq.Seq(distance)
	l.n--
	return l.popped
}

// All iterates over the seqs in order.
func (l *SeqList) All() iter.Seq[mq.Seq] {
	return func(yield func(mq.Seq) bool) {
		for rest := *l; rest.n > 0 && yield(rest.Pop()); {
		}
	}
}

package handover

import (
	"encoding/binary"
	"iter"

	"warren/mq"
)

// tagCount is the number of different tags in a SeqList.
const tagCount = 16

// SeqList is a first-in, first-out list of seqs, each with a small tag, which may be 0. A seq that is near its
// predecessor takes one byte. The zero value is an empty list.
type SeqList struct {
	encoded    []byte // for each seq, a varint: its distance from the previous one * tagCount + its tag
	lastPopped mq.Seq
	lastPushed mq.Seq
	n          int
}

// Len returns the number of seqs.
func (l *SeqList) Len() int { return l.n }

// Push appends a seq.
func (l *SeqList) Push(seq mq.Seq, tag int) {
	l.encoded = binary.AppendVarint(l.encoded, int64(seq-l.lastPushed)*tagCount+int64(tag))
	l.lastPushed = seq
	l.n++
}

// First returns the first seq. The list must not be empty.
func (l *SeqList) First() (seq mq.Seq, tag int) { return new(*l).Pop() }

// Pop removes and returns the first seq. The list must not be empty.
func (l *SeqList) Pop() (seq mq.Seq, tag int) {
	v, size := binary.Varint(l.encoded)
	tag = int(v & (tagCount - 1))
	l.encoded, l.lastPopped = l.encoded[size:], l.lastPopped+mq.Seq((v-int64(tag))/tagCount)
	l.n--
	return l.lastPopped, tag
}

// All iterates over the seqs and their tags in order.
func (l *SeqList) All() iter.Seq2[mq.Seq, int] {
	return func(yield func(mq.Seq, int) bool) {
		for rest := *l; rest.n > 0 && yield(rest.Pop()); {
		}
	}
}

func (l *SeqList) contains(seq mq.Seq) bool {
	for member := range l.All() {
		if member == seq {
			return true
		}
	}
	return false
}

package shard

import (
	"encoding/binary"

	"warren/mq"
)

// seqList is a first-in, first-out list of seqs. A seq that is near its predecessor takes one byte. The zero value is
// an empty list.
type seqList struct {
	distances  []byte // varints
	lastPopped mq.Seq
	lastPushed mq.Seq
}

func (l *seqList) isEmpty() bool { return len(l.distances) == 0 }

func (l *seqList) push(seq mq.Seq) {
	l.distances = binary.AppendVarint(l.distances, int64(seq-l.lastPushed))
	l.lastPushed = seq
}

func (l *seqList) first() mq.Seq { return new(*l).pop() }

func (l *seqList) pop() mq.Seq {
	distance, size := binary.Varint(l.distances)
	l.distances = l.distances[size:]
	l.lastPopped += mq.Seq(distance)
	return l.lastPopped
}

package shard

import (
	"testing"

	"warren/mq"
)

func TestSeqListKeepsOrder(t *testing.T) {
	var l seqList
	seqs := []mq.Seq{7, 8, 3, 1 << 40, 1 << 40, 1}
	for _, seq := range seqs {
		l.push(seq)
	}
	for i, want := range seqs {
		first, popped := l.first(), l.pop()
		if first != want || popped != want || l.isEmpty() != (i == len(seqs)-1) {
			t.Errorf("element %d = %d and %d, want %d", i, first, popped, want)
		}
	}
}

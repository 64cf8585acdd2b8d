package handover

import (
	"testing"

	"warren/mq"
)

func TestSeqListKeepsOrderAndTags(t *testing.T) {
	var l SeqList
	seqs := []mq.Seq{7, 8, 3, 1 << 40, 1 << 40, 1}
	for i, seq := range seqs {
		l.Push(seq, i*3)
	}
	for i, want := range seqs {
		first, _ := l.First()
		if seq, tag := l.Pop(); seq != want || first != want || tag != i*3 || l.Len() != len(seqs)-i-1 {
			t.Errorf("element %d = %d with tag %d, want %d with tag %d", i, seq, tag, want, i*3)
		}
	}
}

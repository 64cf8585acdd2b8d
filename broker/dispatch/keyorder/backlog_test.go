package keyorder

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

// messagesBut has all seqs except the removed ones.
type messagesBut map[mq.Seq]bool

func (removed messagesBut) Next(from mq.Seq) (mq.Seq, bool) {
	for removed[from] {
		from++
	}
	return from, true
}

func TestBacklogIsAQueue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var b backlog
		var want []mq.Seq
		last, removed := mq.Seq(1000), messagesBut{}
		distance := rapid.SampledFrom([]int{1, 1, 1, 2, -3, 300, 1 << 40})

		t.Repeat(map[string]func(*rapid.T){
			"push": func(t *rapid.T) {
				last += mq.Seq(distance.Draw(t, "distance"))
				b.push(last)
				want = append(want, last)
			},
			"push in front": func(t *rapid.T) {
				seq := mq.Seq(rapid.IntRange(1, 2000).Draw(t, "seq"))
				b.pushFront(seq)
				want = slices.Insert(want, 0, seq)
			},
			"remove": func(t *rapid.T) {
				if len(want) > 0 {
					removed[rapid.SampledFrom(want).Draw(t, "seq")] = true
				}
			},
			"pop": func(t *rapid.T) {
				for b.skipRemoved(removed); len(want) > 0 && removed[want[0]]; {
					want = want[1:]
				}
				if b.count != len(want) {
					t.Fatalf("count = %d, want those of %v", b.count, want)
				}

				if len(want) > 0 {
					if got := b.pop(); got != want[0] {
						t.Fatalf("pop = %d, want the first of %v", got, want)
					}
					want = want[1:]
				}
			},
		})
	})
}

func TestTheBacklogOfOneKeyTakesNoMemory(t *testing.T) {
	x := New(messagesBut{}, 1)
	for seq := range mq.Seq(100_000) {
		x.Add(seq+1, 1)
	}
	if x.Bytes() > 1000 {
		t.Errorf("the index takes %d bytes", x.Bytes())
	}
}

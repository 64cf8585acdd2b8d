package dispatch

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

func TestSlotMapMatchesBuiltinMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var m slotMap
		want := map[mq.Seq]slot{}
		drawSeq := func() mq.Seq { return mq.Seq(rapid.IntRange(0, 3*pageSeqs).Draw(t, "seq")) }
		for range 200 {
			seq, s := drawSeq(), slot(rapid.IntRange(0, 3).Draw(t, "slot"))
			m.set(seq, s)
			want[seq] = s
		}
		first, last := drawSeq(), drawSeq()
		maps.DeleteFunc(want, func(seq mq.Seq, s slot) bool { return s == slotNone || seq < first || seq > last })
		var visited []mq.Seq
		m.each(first, last, func(seq mq.Seq, s slot) bool {
			if s != want[seq] || m.get(seq) != s {
				t.Fatalf("seq %d: each yields %d and get returns %d, want %d", seq, s, m.get(seq), want[seq])
			}
			visited = append(visited, seq)
			m.set(seq, slotNone)
			return true
		})
		if !slices.Equal(visited, slices.Sorted(maps.Keys(want))) {
			t.Fatalf("visited %v, want the keys of %v", visited, want)
		}
	})
}

package cow

import (
	"maps"
	"testing"

	"pgregory.net/rapid"
)

func TestMapMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var m Map[int]
		want := map[uint64]int{}
		type snapshot struct {
			m    Map[int]
			want map[uint64]int
		}
		var copies []snapshot
		keys := rapid.OneOf(rapid.Uint64Range(0, 300), rapid.Map(rapid.Uint64Range(0, 20), func(k uint64) uint64 { return k << 59 }), rapid.Uint64())
		for round := range rapid.IntRange(1, 20).Draw(t, "rounds") {
			e := new(Edit)
			for _, k := range rapid.SliceOfN(keys, 0, 50).Draw(t, "puts") {
				m.Put(e, k, round)
				want[k] = round
			}
			for _, k := range rapid.SliceOfN(keys, 0, 50).Draw(t, "deletes") {
				m.Delete(e, k)
				delete(want, k)
			}
			copies = append(copies, snapshot{m, maps.Clone(want)})
		}
		for _, c := range copies {
			if got := maps.Collect(c.m.All()); !maps.Equal(got, c.want) || c.m.Len() != len(c.want) {
				t.Fatalf("got %d values %v, want %v", c.m.Len(), got, c.want)
			}
			for k, v := range c.want {
				if got, ok := c.m.Get(k); !ok || got != v {
					t.Fatalf("Get(%d) = %d, want %d", k, got, v)
				}
			}
		}
		e := new(Edit)
		for k := range want {
			m.Delete(e, k)
		}
		if len(m.root.slots) != 0 {
			t.Fatalf("empty map has %d slots, want 0", len(m.root.slots))
		}
	})
}

func TestMapIterationStopsEarly(t *testing.T) {
	var m Map[int]
	e := new(Edit)
	for i := range 1000 {
		m.Put(e, uint64(i), i)
	}
	seen := 0
	for range m.All() {
		if seen++; seen == 500 {
			break
		}
	}
	if seen != 500 {
		t.Errorf("visited %d values, want 500", seen)
	}
}

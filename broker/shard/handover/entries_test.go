package handover

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/fsm/queue"
	"warren/mq"
)

func TestEntryListMatchesSlice(t *testing.T) {
	paths := []*path{{}, {}, {}}
	rapid.Check(t, func(t *rapid.T) {
		var l entryList
		var want []entry
		order := uint64(0)
		t.Repeat(map[string]func(*rapid.T){
			"push": func(t *rapid.T) {
				p, n := rapid.SampledFrom(paths).Draw(t, "path"), rapid.Uint64().Draw(t, "number")
				for range rapid.IntRange(1, 2*blockEntries).Draw(t, "count") {
					order++
					want = append(want, entry{p, mq.Seq(n - order), queue.Ticket(n * order), order, int64(order / 3)})
					l.push(want[len(want)-1])
				}
			},
			"pop": func(t *rapid.T) {
				for range rapid.IntRange(0, len(want)).Draw(t, "count") {
					got := l.pop().entry
					if got != want[0] {
						t.Fatalf("popped %v, want %v", got, want[0])
					}
					want = want[1:]
				}
			},
			"remove": func(t *rapid.T) {
				p, from := rapid.SampledFrom(paths).Draw(t, "path"), rapid.Uint64Range(0, order).Draw(t, "from")
				var orders []uint64
				for e := range l.onPaths(map[*path]bool{p: true}) {
					l.at(0)
					if e.order >= from {
						orders = append(orders, e.order)
					}
				}
				l.remove(orders)
				want = slices.DeleteFunc(want, func(e entry) bool { return e.path == p && e.order >= from })
			},
			"": func(t *rapid.T) {
				got := slices.Collect(l.onPaths(map[*path]bool{paths[0]: true, paths[1]: true, paths[2]: true}))
				if !slices.Equal(got, want) || l.count != len(want) {
					t.Fatalf("the list has %d entries and counts %d, want %d equal ones", len(got), l.count, len(want))
				}
			},
		})
	})
}

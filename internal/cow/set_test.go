package cow

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// entry is an item that is ordered by key only.
type entry struct{ key, value int }

func byKey(a, b entry) int { return cmp.Compare(a.key, b.key) }

func checkSet(t rapid.TB, s Set[entry], m map[int]int) {
	t.Helper()
	keys := slices.Sorted(maps.Keys(m))
	i := 0
	for e := range s.All() {
		if i == len(keys) || e != (entry{keys[i], m[keys[i]]}) {
			t.Fatalf("All: item %d = %v, which differs from the model", i, e)
		}
		i++
	}
	if s.Len() != len(m) || i != len(m) {
		t.Fatalf("All yielded %d items and Len = %d, want %d", i, s.Len(), len(m))
	}
	for i, k := range keys {
		if got := s.At(i); got.key != k {
			t.Fatalf("At(%d) = %v, want key %d", i, got, k)
		}
		if e, ok := s.Find(entry{key: k}); !ok || e.value != m[k] {
			t.Fatalf("Find(%d) = %v, %v; want value %d", k, e, ok, m[k])
		}
	}
	for _, k := range []int{-1, 0, 5, 10, 100, 5000, 30000} {
		pos, found := slices.BinarySearch(keys, k)
		if _, ok := s.Find(entry{key: k}); ok != found {
			t.Fatalf("Find(%d) ok = %v, want %v", k, ok, found)
		}
		for e := range s.From(entry{key: k}) {
			if pos == len(keys) || e.key != keys[pos] {
				t.Fatalf("From(%d): unexpected item %d = %v", k, pos, e)
			}
			pos++
		}
		if pos != len(keys) {
			t.Fatalf("From(%d): the last %d items are missing", k, len(keys)-pos)
		}
	}
}

// wantChanges returns the expected result of Changes.
func wantChanges(current, old map[int]int) map[int]bool {
	out := map[int]bool{}
	for k := range current {
		if _, ok := old[k]; !ok {
			out[k] = true
		}
	}
	for k := range old {
		if _, ok := current[k]; !ok {
			out[k] = false
		}
	}
	return out
}

func TestSetMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, m := NewSet(byKey), map[int]int{}
		type snapshot struct {
			s Set[entry]
			m map[int]int
		}
		var copies []snapshot
		keys := rapid.IntRange(0, rapid.SampledFrom([]int{10, 300, 20000}).Draw(t, "range"))
		for round := range rapid.IntRange(1, 20).Draw(t, "rounds") {
			e := new(Edit)
			for _, from := range rapid.SliceOfN(keys, 0, 5).Draw(t, "puts") {
				for k := from; k < from+rapid.IntRange(1, 200).Draw(t, "run"); k++ {
					s.Put(e, entry{k, round})
					m[k] = round
				}
			}
			for _, from := range rapid.SliceOfN(keys, 0, 5).Draw(t, "deletes") {
				for k := from; k < from+rapid.IntRange(1, 200).Draw(t, "run"); k++ {
					s.Delete(e, entry{key: k})
					delete(m, k)
				}
			}
			copies = append(copies, snapshot{s, maps.Clone(m)})
		}
		for _, c := range copies {
			checkSet(t, c.s, c.m)
			got, last := map[int]bool{}, -1
			for e, added := range s.Changes(&c.s) {
				if e.key <= last {
					t.Fatalf("Changes yielded key %d after %d, want ascending order", e.key, last)
				}
				got[e.key], last = added, e.key
			}
			if want := wantChanges(m, c.m); !maps.Equal(got, want) {
				t.Fatalf("changes are %v, want %v", got, want)
			}
		}
	})
}

func TestSetIterationStopsEarly(t *testing.T) {
	s, e := NewSet(cmp.Compare[int]), new(Edit)
	for i := range 1000 {
		s.Put(e, i)
	}
	empty := NewSet(cmp.Compare[int])
	for i := range s.All() {
		if i == 500 {
			break
		}
	}
	for i := range s.From(100) {
		if i == 500 {
			break
		}
	}
	for i := range s.Changes(&empty) {
		if i == 500 {
			break
		}
	}
	for i := range empty.Changes(&s) {
		if i == 500 {
			return
		}
	}
	t.Error("Changes did not yield 500")
}

// Cost is measured in calls of the comparison function.
func TestChangeCostIndependentOfSize(t *testing.T) {
	comparisons := 0
	s, e := NewSet(func(a, b int) int { comparisons++; return cmp.Compare(a, b) }), new(Edit)
	const items = 100_000
	for i := range items {
		s.Put(e, 2*(i*7919%items))
	}
	for _, item := range []int{1, items + 1, 2*items + 1} {
		before := s
		comparisons = 0
		s.Put(new(Edit), item)
		s.Delete(new(Edit), item-1)
		changes := 0
		for range s.Changes(&before) {
			changes++
		}
		if changes > 2 || comparisons > 12*nodeMax {
			t.Errorf("%d changes at %d took %d comparisons, want at most 2 changes and 12*nodeMax comparisons", changes, item, comparisons)
		}
	}
}

func TestLeafOccupancy(t *testing.T) {
	const items, sequences = 50_000, 6
	inOrder := func(i int) int { return i }
	interleaved := func(i int) int { return i%sequences*items + i } // several ascending sequences
	random := rand.New(rand.NewPCG(1, 1)).Perm(items)
	for _, c := range []struct {
		name       string
		item       func(i int) int
		minPerLeaf int
	}{
		{"in order", inOrder, nodeMax - 1},
		{"interleaved", interleaved, nodeMax * 9 / 10},
		{"random", func(i int) int { return random[i] }, nodeMax / 3},
	} {
		s, e := NewSet(cmp.Compare[int]), new(Edit)
		for i := range items {
			s.Put(e, c.item(i))
		}
		leaves := 0
		s.Runs(func([]int) bool { leaves++; return true })
		if items/leaves < c.minPerLeaf {
			t.Errorf("%s: %d items per leaf, want at least %d", c.name, items/leaves, c.minPerLeaf)
		}
	}
}

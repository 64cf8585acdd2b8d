package ordered

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"warren/internal/costtest"
)

func TestMapMatchesBuiltinMap(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		var m Map[int, int]
		want, keys := map[int]int{}, 4<<(seed%12)
		for step := range 8000 {
			key, growing := r.IntN(keys), step/2000%2 == 0
			switch op := r.IntN(100); {
			case op < 10 || growing && op < 98:
				m.Set(key, step)
				want[key] = step
			case op < 99:
				_, existed := want[key]
				if delete(want, key); m.Delete(key) != existed {
					t.Fatalf("seed %d: Delete(%d) did not return %v", seed, key, existed)
				}
			default:
				last, before := key+r.IntN(300), len(want)
				maps.DeleteFunc(want, func(k, _ int) bool { return k >= key && k <= last })
				if n := m.DeleteRange(key, last); n != before-len(want) {
					t.Fatalf("seed %d: DeleteRange(%d, %d) = %d, want %d", seed, key, last, n, before-len(want))
				}
			}
			key = r.IntN(keys)
			value, ok := m.Get(key)
			if wantValue, wantOK := want[key]; value != wantValue || ok != wantOK || m.Len() != len(want) {
				t.Fatalf("seed %d: Get(%d) = %d, %v with Len %d; want %d, %v with Len %d", seed, key, value, ok, m.Len(), wantValue, wantOK, len(want))
			}
			if step%500 == 0 && !slices.Equal(m.Keys(), slices.Sorted(maps.Keys(want))) {
				t.Fatalf("seed %d: Keys = %v, which differs from the built-in map", seed, m.Keys())
			}
		}
	}
}

func TestAscendContinuesAfterDeletions(t *testing.T) {
	const n, from = 20_000, 7
	var m Map[int, int]
	for key := range n {
		m.Set(key, key)
	}
	next := from
	m.Ascend(from, func(key, value int) bool {
		if key != next || value != next {
			t.Fatalf("got %d: %d, want %d", key, value, next)
		}
		if next++; key%100 != 0 {
			m.Delete(key)
		}
		return true
	})
	if next != n {
		t.Errorf("Ascend stopped early, before key %d", next)
	}
	if maxBlocks := 1 + 4*m.Len()/blockMax; len(m.blocks) > maxBlocks {
		t.Errorf("%d entries take %d blocks, want at most %d", m.Len(), len(m.blocks), maxBlocks)
	}
}

func TestCostIndependentOfKeyOrder(t *testing.T) {
	for name, key := range map[string]func(i int) int{
		"rising":    func(i int) int { return i },
		"falling":   func(i int) int { return -i },
		"scattered": func(i int) int { return i * 7919 % 1_000_003 },
	} {
		t.Run(name, func(t *testing.T) {
			costtest.Linear(t, 100_000, func(n int) func() {
				return func() {
					var m Map[int, struct{}]
					for i := range n {
						m.Set(key(i), struct{}{})
					}
					for i := range n {
						m.Delete(key(i))
					}
				}
			})
		})
	}
}

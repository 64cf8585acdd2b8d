package route

import (
	"fmt"
	"slices"
	"testing"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
)

// slowPatterns matches every key with a fixed cost, and counts the calls per key.
type slowPatterns struct {
	exchange.Matcher[*meta.Binding]
	visits int
	calls  map[string]int
}

func (s *slowPatterns) MatchKey(key []byte, hit func(*meta.Binding)) int {
	s.calls[string(key)]++
	hit(&meta.Binding{Key: string(key)})
	return s.visits
}

func TestCostlyMatchIsCached(t *testing.T) {
	for visits, want := range map[int]int{costlyVisits - 1: 5, costlyVisits: 2} {
		slow := &slowPatterns{visits: visits, calls: map[string]int{}}
		r := &router{matcher: slow}
		for range 5 {
			var got []string
			r.matchKeys(&walk{keys: [][]byte{[]byte("a"), []byte("bcd")}}, func(b *meta.Binding) { got = append(got, b.Key) })
			if !slices.Equal(got, []string{"a", "bcd"}) {
				t.Fatalf("matched keys = %v, want [a bcd]", got)
			}
		}
		if slow.calls["a"] != want || slow.calls["bcd"] != want {
			t.Errorf("after %d visits: calls = %v, want %d", visits, slow.calls, want)
		}
	}
}

func TestCostlyMatchCacheIsBounded(t *testing.T) {
	var cache costlyMatchCache
	for i := range 100 {
		cache.store([]byte(fmt.Sprint(i)), make([]*meta.Binding, maxCostlyCacheSize/10))
	}
	if n := len(cache.entries); n > 10 || !cache.lookup([]byte("99"), func(*meta.Binding) {}) {
		t.Errorf("%d keys are cached, want at most 10 including the latest", n)
	}
}

package route

import (
	"fmt"
	"slices"
	"testing"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
)

// slowPatterns match every key, to a binding with it, and count how often they are asked.
type slowPatterns struct {
	exchange.Matcher[*meta.Binding]
	visits int
	asked  map[string]int
}

func (s *slowPatterns) MatchKey(key []byte, hit func(*meta.Binding)) int {
	s.asked[string(key)]++
	hit(&meta.Binding{Key: string(key)})
	return s.visits
}

func TestACostlyMatchIsNotSearchedForAgain(t *testing.T) {
	for visits, most := range map[int]int{costlyVisits - 1: 5, costlyVisits: 2} {
		slow := &slowPatterns{visits: visits, asked: map[string]int{}}
		r := &router{match: slow}
		for range 5 {
			var got []string
			r.matchKeys(&walk{keys: [][]byte{[]byte("a"), []byte("bcd")}}, func(b *meta.Binding) { got = append(got, b.Key) })
			if !slices.Equal(got, []string{"a", "bcd"}) {
				t.Fatalf("got %v", got)
			}
		}
		if slow.asked["a"] != most || slow.asked["bcd"] != most {
			t.Errorf("after %d visits: asked %v times, want %d", visits, slow.asked, most)
		}
	}
}

func TestWhatIsKeptOfCostlyMatchesIsBounded(t *testing.T) {
	var l costlyMatches
	for i := range 100 {
		l.keep([]byte(fmt.Sprint(i)), make([]*meta.Binding, costlyMax/10))
	}
	if n := len(l.kept); n > 10 || !l.hit([]byte("99"), func(*meta.Binding) {}) {
		t.Errorf("%d keys are kept", n)
	}
}

package exchange

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

const numKeys = 10_000

// routeKeys routes numKeys distinct keys and returns the destination of each.
func routeKeys(t testing.TB, kind string, bindings []Binding[int]) map[string]int {
	t.Helper()
	x, got := newTestMatcher(t, kind, nil, bindings), map[string]int{}
	for i := range numKeys {
		n := 0
		key := "user-" + strconv.Itoa(i)
		x.Match(&fakeMessage{keys: []string{key}}, func(d int) { n++; got[key] = d })
		if n != 1 {
			t.Fatalf("%s: key %q has %d destinations, want 1", kind, key, n)
		}
	}
	return got
}

func weightedBindings(weights ...int) (b []Binding[int]) {
	for i, w := range weights {
		b = append(b, Binding[int]{Key: strconv.Itoa(w), To: fmt.Sprintf("queue-%d", i), Dest: i})
	}
	return b
}

func TestConsistentHashSharesInProportionToWeights(t *testing.T) {
	for _, weights := range [][]int{{1, 1}, {1, 2, 2, 1}, {10, 10, 10, 10, 10, 10, 10, 10, 10, 10}, {1, 3, 6}, {10000, 5000, 5000}} {
		count, total := make([]int, len(weights)), 0
		for _, d := range routeKeys(t, "x-consistent-hash", weightedBindings(weights...)) {
			count[d]++
		}
		for _, w := range weights {
			total += w
		}
		for i, w := range weights {
			want := float64(numKeys*w) / float64(total)
			if got := float64(count[i]); math.Abs(got-want) > 0.15*want {
				t.Errorf("weights %v: destination %d got %v of %d keys, want about %v", weights, i, got, numKeys, want)
			}
		}
	}
}

// Adding or removing a destination moves only its own share of the keys.
func TestConsistentHashMinimalDisruption(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		weights := rapid.SliceOfN(rapid.IntRange(1, 20), 2, 12).Draw(r, "weights")
		all := weightedBindings(weights...)
		removed := rapid.IntRange(0, len(all)-1).Draw(r, "gone")
		remaining := slices.Delete(slices.Clone(all), removed, removed+1)
		destsBefore, destsAfter := routeKeys(t, "x-consistent-hash", all), routeKeys(t, "x-consistent-hash", remaining)
		moved, total := 0, 0
		for key, d := range destsBefore {
			switch {
			case d == removed:
				moved++
			case destsAfter[key] != d:
				r.Fatalf("%q moved from %d to %d, although only destination %d was removed", key, d, destsAfter[key], removed)
			}
		}
		for _, w := range weights {
			total += w
		}
		share := float64(weights[removed]) / float64(total)
		if got := float64(moved) / numKeys; math.Abs(got-share) > 0.15*share+0.01 {
			r.Fatalf("%v of the keys moved, want about %v", got, share)
		}
	})
}

// All nodes order bindings alike, but the order changes as queues are added and removed.
func TestConsistentHashIndependentOfBindingOrder(t *testing.T) {
	b := weightedBindings(1, 2, 3, 4)
	reversed := slices.Clone(b)
	for i := range reversed {
		reversed[i].Dest = len(b) - 1 - i
	}
	forward, backward := routeKeys(t, "x-consistent-hash", b), routeKeys(t, "x-consistent-hash", reversed)
	for key := range forward {
		if forward[key] != len(b)-1-backward[key] {
			t.Fatalf("key %q was routed to %d, but to %d with the bindings reversed", key, forward[key], len(b)-1-backward[key])
		}
	}
}

// Nodes of different versions must agree on the hash.
func TestHashesNeverChange(t *testing.T) {
	for s, want := range map[string]uint64{"": 0xf52a15e9a9b5e89b, "order.eu.1": 0x3629f83a08bc8aad} {
		if got := hash(s); got != want {
			t.Errorf("hash(%q) = %#x, want %#x", s, got, want)
		}
	}
}

func TestConsistentHashUsesLargestWeightPerDestination(t *testing.T) {
	b := append(weightedBindings(1, 1), Binding[int]{Key: "3", To: "queue-0", Dest: 2}, Binding[int]{Key: "2", To: "queue-0", Dest: 3})
	count := map[int]int{}
	for _, d := range routeKeys(t, "x-consistent-hash", b) {
		count[d]++
	}
	if len(count) != 2 || count[2] < numKeys*70/100 || count[2] > numKeys*80/100 {
		t.Errorf("keys per binding = %v, want about 75%% for binding 2", count)
	}
}

func TestConsistentHashInput(t *testing.T) {
	bindings := weightedBindings(slices.Repeat([]int{1}, 50)...)
	pick := func(args mq.Table, m fakeMessage) (dest int) {
		m.keys = append(m.keys, "a key")
		newTestMatcher(t, "x-consistent-hash", args, bindings).Match(&m, func(d int) { dest = d })
		return dest
	}
	header, property := table("hash-header", "user"), table("hash-property", "message_id")
	for _, c := range []struct {
		name     string
		args     mq.Table
		a, b     fakeMessage
		wantSame bool
	}{
		{"the routing key", nil, fakeMessage{keys: []string{"x"}}, fakeMessage{keys: []string{"y"}}, false},
		{"the first routing key only", nil, fakeMessage{keys: []string{"x", "z"}}, fakeMessage{keys: []string{"x", "y"}}, true},
		{"a header", header, fakeMessage{headers: table("user", "x")}, fakeMessage{headers: table("user", "y")}, false},
		{"the header and not the key", header, fakeMessage{keys: []string{"k"}, headers: table("user", "x")}, fakeMessage{headers: table("user", "x")}, true},
		{"a number of any width", header, fakeMessage{headers: table("user", int8(7))}, fakeMessage{headers: table("user", int64(7))}, true},
		{"different numbers", header, fakeMessage{headers: table("user", int8(7))}, fakeMessage{headers: table("user", int8(8))}, false},
		{"bytes as a string", header, fakeMessage{headers: table("user", []byte("x"))}, fakeMessage{headers: table("user", "x")}, true},
		{"a missing header", header, fakeMessage{}, fakeMessage{headers: table("other", "x")}, true},
		{"a table", header, fakeMessage{headers: table("user", table("a", "b"))}, fakeMessage{headers: table("user", table("a", "c"))}, false},
		{"a property", property, fakeMessage{properties: map[string]string{"message_id": "x"}}, fakeMessage{properties: map[string]string{"message_id": "y"}}, false},
		{"a missing property", property, fakeMessage{}, fakeMessage{properties: map[string]string{"timestamp": "1"}}, true},
	} {
		if got := pick(c.args, c.a) == pick(c.args, c.b); got != c.wantSame {
			t.Errorf("%s: same destination = %v, want %v", c.name, got, c.wantSame)
		}
	}
}

func TestModulusHashCountsEveryBinding(t *testing.T) {
	count := map[int]int{}
	for _, d := range routeKeys(t, "x-modulus-hash", []Binding[int]{{Dest: 0, To: "a"}, {Dest: 1, To: "b", Key: "a"}, {Dest: 2, To: "b", Key: "b"}}) {
		count[d]++
	}
	if count[0] < numKeys*28/100 || count[0] > numKeys*38/100 {
		t.Errorf("keys per binding = %v, want about a third for binding 0", count)
	}
}

func TestModulusHashCountsEveryKey(t *testing.T) {
	x := newTestMatcher(t, "x-modulus-hash", nil, bindingsWithKeys(slices.Repeat([]string{""}, 50)...))
	dests := map[int]bool{}
	for i := range 10 {
		x.Match(&fakeMessage{keys: []string{"same", strconv.Itoa(i)}}, func(d int) { dests[d] = true })
	}
	if len(dests) < 2 {
		t.Error("the second key does not affect the destination")
	}
}

func TestRandomUsesMessageRandom(t *testing.T) {
	x := newTestMatcher(t, "x-random", nil, bindingsWithKeys("", "a", "b"))
	for want := range 3 {
		m := &fakeMessage{keys: []string{"", ""}, random: func(n int) int { return want % n }}
		var got []int
		x.Match(m, func(d int) { got = append(got, d) })
		if !slices.Equal(got, []int{want}) {
			t.Errorf("random number %d: destinations = %v, want only the binding with that index", want, got)
		}
	}
}

func TestLocalRandomPicksAmongTheNearest(t *testing.T) {
	for _, c := range []struct {
		localities []Locality
		want       []int // the destinations that may be picked
	}{
		{[]Locality{Elsewhere, Here, Anywhere, Here}, []int{1, 3}},
		{[]Locality{Anywhere, Elsewhere, Anywhere}, []int{0, 2}},
		{[]Locality{Anywhere, Here}, []int{1}},
		{[]Locality{Elsewhere, Elsewhere}, nil},
		{nil, nil},
	} {
		x := newTestMatcher(t, "x-local-random", nil, bindingsWithKeys(slices.Repeat([]string{""}, len(c.localities))...))
		got := map[int]int{}
		seed := uint64(1)
		random := func(n int) int { seed = mix(seed + 1); return int(seed % uint64(n)) }
		for range 1000 {
			n := 0
			x.Match(&fakeMessage{localities: c.localities, random: random}, func(d int) { n++; got[d]++ })
			if n > 1 {
				t.Fatalf("localities %v: %d destinations, want at most 1", c.localities, n)
			}
		}
		for _, d := range c.want {
			if got[d] < 800/len(c.want) {
				t.Errorf("localities %v: picks per destination = %v, want an even share for each of the nearest", c.localities, got)
			}
		}
		if len(got) != len(c.want) {
			t.Errorf("localities %v: picks per destination = %v, want only %v", c.localities, got, c.want)
		}
	}
}

func TestByKey(t *testing.T) {
	for _, c := range []struct {
		kind string
		args mq.Table
		want bool
	}{
		{"direct", nil, true}, {"fanout", nil, true}, {"topic", nil, true}, {"headers", nil, false},
		{"x-modulus-hash", nil, true}, {"x-random", nil, false}, {"x-local-random", nil, false},
		{"x-consistent-hash", nil, true},
		{"x-consistent-hash", table("hash-header", "h"), false},
		{"x-consistent-hash", table("hash-property", "message_id"), false},
	} {
		if got := ByKey(c.kind, c.args); got != c.want {
			t.Errorf("ByKey(%s, %v) = %v, want %v", c.kind, c.args, got, c.want)
		}
	}
}

func TestCountHashes(t *testing.T) {
	for pattern, want := range map[string]int{"": 0, "a.b": 0, "#": 1, "#.#": 2, "a.#.b.#": 2, "a#.#b.##": 0, "#.#.#": 3, ".#.": 1} {
		if got := CountHashes(pattern); got != want {
			t.Errorf("%q: got %d, want %d", pattern, got, want)
		}
	}
}

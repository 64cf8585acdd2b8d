package exchange

import (
	"hash/maphash"
	"testing"

	"warren/internal/cow"
)

func TestStringMapCollisions(t *testing.T) {
	x, e := newStringMap[int](), new(cow.Edit)
	// No real collision is known, so the test builds a collision chain by hand.
	chain := &mapEntry[int]{"a", 1, &mapEntry[int]{"b", 2, &mapEntry[int]{"c", 3, nil}}}
	for _, key := range []string{"a", "b", "c"} {
		x.buckets.Put(e, maphash.String(x.seed, key), chain)
	}
	checkGet := func(key string, want int) {
		t.Helper()
		if got, ok := x.get([]byte(key)); got != want || ok != (want != 0) {
			t.Errorf("get(%q) = %d, want %d", key, got, want)
		}
	}
	checkGet("a", 1)
	checkGet("b", 2)
	checkGet("c", 3)
	x.put(e, "b", 4)
	checkGet("b", 4)
	x.delete(e, "c")
	checkGet("c", 0)
	x.delete(e, "b")
	checkGet("b", 0)
	if remaining, _ := x.buckets.Get(maphash.String(x.seed, "b")); remaining == nil || remaining.key != "a" || remaining.next == nil || remaining.next.key != "c" {
		t.Errorf("colliding entries were lost: %v", remaining)
	}
}

package exchange

import (
	"hash/maphash"
	"testing"

	"warren/internal/cow"
)

func TestTextsWithOneHashAreToldApart(t *testing.T) {
	x, e := newTexts[int](), new(cow.Edit)
	// No two texts that share a hash are known: here they do for all that texts see.
	all := &text[int]{"a", 1, &text[int]{"b", 2, &text[int]{"c", 3, nil}}}
	for _, key := range []string{"a", "b", "c"} {
		x.hashed.Put(e, maphash.String(x.seed, key), all)
	}
	has := func(key string, want int) {
		t.Helper()
		if got, ok := x.get([]byte(key)); got != want || ok != (want != 0) {
			t.Errorf("%s: got %d, want %d", key, got, want)
		}
	}
	has("a", 1)
	has("b", 2)
	has("c", 3)
	x.put(e, "b", 4)
	has("b", 4)
	x.delete(e, "c")
	has("c", 0)
	x.delete(e, "b")
	has("b", 0)
	if left, _ := x.hashed.Get(maphash.String(x.seed, "b")); left == nil || left.text != "a" || left.next == nil || left.next.text != "c" {
		t.Errorf("the others of the hash have gone: %v", left)
	}
}

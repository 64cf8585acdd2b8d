package meta

import (
	"fmt"
	"testing"
)

func TestTreeCountPrefix(t *testing.T) {
	names := newTable[int]()
	sizes := map[string]int{"": 2, "a": 300, "ab": 1, "b": 70, "empty": 0}
	for vhost, n := range sizes {
		for i := range n {
			names.put(nameKey(vhost, fmt.Sprint("b", i)), i)
		}
	}
	for vhost, want := range sizes {
		if got := countKeys(&names.tree, vhostPrefix(vhost)); got != want {
			t.Errorf("countKeys(%q) = %d, want %d", vhost, got, want)
		}
	}
}

package harness

import "testing"

// Parallel tests choose their ports before they listen on them.
func TestBasePortsDoNotOverlap(t *testing.T) {
	const n = 3
	if first, second := BasePort(t, n), BasePort(t, n); max(first, second)-min(first, second) < n {
		t.Errorf("base ports %d and %d overlap for %d nodes", first, second, n)
	}
}

//go:build race

package buffer

// poison overwrites a buffer that returns to the pool, so that the race detector, or a test that checks its
// messages, detects a use after Put.
func poison(b []byte) {
	b[0] = 0xDB
	for n := 1; n < len(b); n *= 2 {
		copy(b[n:], b[:n])
	}
}

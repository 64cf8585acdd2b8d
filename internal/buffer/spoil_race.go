//go:build race

package buffer

// spoil overwrites what is given back. So the race detector, or a test that looks at its messages,
// finds whoever still reads it.
func spoil(b []byte) {
	b[0] = 0xDB
	for n := 1; n < len(b); n *= 2 {
		copy(b[n:], b[:n])
	}
}

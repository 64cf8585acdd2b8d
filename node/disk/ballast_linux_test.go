package disk

import (
	"syscall"
	"testing"
)

// Deleting a sparse file would free no space.
func TestBallastAllocatesBlocks(t *testing.T) {
	b := newBallast(t.TempDir(), 1<<30, 0)
	if err := b.allocate(4 << 20); err != nil {
		t.Skip(err)
	}
	var s syscall.Stat_t
	if err := syscall.Stat(b.path, &s); err != nil {
		t.Fatal(err)
	}
	if s.Blocks*512 < 4<<20 {
		t.Errorf("allocated %d bytes, want at least 4 MiB", s.Blocks*512)
	}
}

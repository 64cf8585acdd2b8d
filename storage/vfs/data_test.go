package vfs

import (
	"path/filepath"
	"testing"
)

func TestDataNeverSkipsWrittenBytes(t *testing.T) {
	const size, written = 1 << 20, 512 << 10
	f, err := OS{}.Create(filepath.Join(t.TempDir(), "sparse"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Allocate(size); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{1}, written); err != nil {
		t.Fatal(err)
	}
	end, err := f.Size() // some file systems do not preallocate
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ off, lo, hi int64 }{
		{0, 0, written},
		{written, written, written},
		{written + 1, written + 1, end},
		{end - 1, end - 1, end},
		{end, end, end},
	} {
		if got, err := f.Data(c.off); err != nil || got < c.lo || got > c.hi {
			t.Errorf("Data(%d) = %d, %v; want %d to %d", c.off, got, err, c.lo, c.hi)
		}
	}
}

package vfs

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestPagesIsAligned(t *testing.T) {
	for _, n := range []int{1, 100, PageBytes, 3*PageBytes + 1, 1 << 20} {
		if b := Pages(n); len(b) != n || pageOffset(b) != 0 {
			t.Errorf("len = %d, want %d; page offset = %d, want 0", len(b), n, pageOffset(b))
		}
	}
}

func TestBypassCacheAcceptsUnalignedWrites(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	f, err := OS{}.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	f.BypassCache()
	want, mem := make([]byte, 3*PageBytes), Pages(3*PageBytes)
	for i, w := range []struct{ from, to, at int }{
		{0, 3 * PageBytes, 0}, {0, 10, 5}, {0, PageBytes, PageBytes}, {1, PageBytes + 1, 2 * PageBytes}, {0, PageBytes, 100},
	} {
		b := mem[w.from:w.to]
		copy(b, bytes.Repeat([]byte{byte(i + 1)}, len(b)))
		copy(want[w.at:], b)
		_, werr := f.WriteAt(b, int64(w.at))
		got, rerr := os.ReadFile(name)
		if err := errors.Join(werr, rerr); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("content mismatch after write %d: %v", i, err)
		}
	}
	if err := errors.Join(f.SyncData(), f.Close()); err != nil {
		t.Error(err)
	}
}

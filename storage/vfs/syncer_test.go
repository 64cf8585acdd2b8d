package vfs

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func createTempFile(t *testing.T) (File, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	f, err := OS{}.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f, path
}

// The test also runs the garbage collector, which must not wait for the I/O thread.
func TestSyncerWritesAlignedAndUnaligned(t *testing.T) {
	f, path := createTempFile(t)
	f.BypassCache()
	s := Syncer{OwnThread: true}
	defer s.Close()
	var want []byte
	for i := range 40 {
		b := Pages(2 * PageBytes)[:[]int{PageBytes, 2 * PageBytes, 100, PageBytes - 100}[i%4]]
		copy(b, bytes.Repeat([]byte{byte(i)}, len(b)))
		if written, err := s.Write(f, b, int64(len(want))); !written || err != nil {
			t.Fatalf("write %d: %v, %v", i, written, err)
		}
		want = append(want, b...)
		runtime.GC()
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("content mismatch (%d bytes): %v", len(got), err)
	}
}

func TestSyncerReportsWriteError(t *testing.T) {
	_, path := createTempFile(t)
	f, err := OS{}.Open(path) // for reading
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	s := Syncer{OwnThread: true}
	defer s.Close()
	if written, err := s.Write(f, []byte("x"), 0); written || err == nil {
		t.Errorf("Write = %v, %v; want false and an error", written, err)
	}
}

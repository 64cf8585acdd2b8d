package vfs

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

// Writes to /dev/full fail. Writes to /dev/null succeed, but syncs fail.
func TestSyncerDistinguishesWriteAndSyncErrors(t *testing.T) {
	s := Syncer{OwnThread: true}
	defer s.Close()
	for path, want := range map[string]error{"/dev/full": syscall.ENOSPC, "/dev/null": syscall.EINVAL} {
		f, err := OS{}.Edit(path)
		if err != nil {
			t.Fatal(err)
		}
		if written, err := s.Write(f, []byte("x"), 0); written != (path == "/dev/null") || !errors.Is(err, want) {
			t.Errorf("%s: Write = %v, %v", path, written, err)
		}
		f.Close()
	}
}

func TestSyncerCloseReleasesPipes(t *testing.T) {
	f, _ := createTempFile(t)
	countOpenFiles := func() int {
		all, err := os.ReadDir("/proc/self/fd")
		if err != nil {
			t.Fatal(err)
		}
		return len(all)
	}
	before := countOpenFiles()
	s := Syncer{OwnThread: true}
	if _, err := s.Write(f, []byte("x"), 0); err != nil {
		t.Fatal(err)
	}
	s.Close()
	if after := countOpenFiles(); after > before {
		t.Errorf("open files = %d, want at most %d", after, before)
	}
}

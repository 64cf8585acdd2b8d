package vfs

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

// /dev/full refuses a write. /dev/null takes it, and refuses a sync.
func TestASyncerTellsAFailedWriteFromAFailedSync(t *testing.T) {
	s := Syncer{OwnThread: true}
	defer s.Close()
	for path, want := range map[string]error{"/dev/full": syscall.ENOSPC, "/dev/null": syscall.EINVAL} {
		f, err := OS{}.Edit(path)
		if err != nil {
			t.Fatal(err)
		}
		if written, err := s.Write(f, []byte("x"), 0); written != (path == "/dev/null") || !errors.Is(err, want) {
			t.Errorf("%s: written is %v, the error %v", path, written, err)
		}
		f.Close()
	}
}

func TestASyncerThatIsClosedLeavesNoPipeOpen(t *testing.T) {
	f, _ := created(t)
	open := func() int {
		all, err := os.ReadDir("/proc/self/fd")
		if err != nil {
			t.Fatal(err)
		}
		return len(all)
	}
	before := open()
	s := Syncer{OwnThread: true}
	if _, err := s.Write(f, []byte("x"), 0); err != nil {
		t.Fatal(err)
	}
	s.Close()
	if after := open(); after > before {
		t.Errorf("%d files are open, %d were", after, before)
	}
}

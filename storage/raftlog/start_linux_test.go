package raftlog

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"warren/storage/vfs"
)

// exhaustDisk uses up all free space in dir, as another program might.
func exhaustDisk(t *testing.T, dir string) {
	t.Helper()
	f, err := os.CreateTemp(dir, "other")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for page := make([]byte, vfs.PageBytes); err == nil; {
		_, err = f.Write(page)
	}
	if !vfs.IsFull(err) {
		t.Fatal(err)
	}
}

func TestWALReopensOnFullDisk(t *testing.T) {
	runOnSmallDisk(t, func(dir string) {
		o := walOptions(t)
		o.FileBytes = 2 << 20
		var want []string
		for round := range uint64(4) {
			w, err := OpenWAL(vfs.OS{}, filepath.Join(dir, "wal"), o)
			if err != nil {
				t.Fatalf("start %d: %v", round, err)
			}
			g := mustGroup(t, w, 1)
			if got := logContents(t, g); !slices.Equal(got, want) {
				t.Fatalf("start %d: got %v, want %v", round, got, want)
			}
			appendEntries(t, g, 10*round+1, 10*round+10, 1, 100)
			want = logContents(t, g)
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
			exhaustDisk(t, dir)
		}
	})
}

func TestWALLeavesDiskHeadroom(t *testing.T) {
	runOnSmallDisk(t, func(dir string) {
		o := walOptions(t)
		o.FileBytes = 8 << 20 // the whole disk
		w, err := OpenWAL(vfs.OS{}, filepath.Join(dir, "wal"), o)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if err := os.WriteFile(filepath.Join(dir, "small"), make([]byte, 64<<10), 0o600); err != nil {
			t.Error(err)
		}
	})
}

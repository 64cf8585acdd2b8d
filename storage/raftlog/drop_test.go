package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"warren/internal/testwait"
	"warren/storage/vfs"
)

// newCorruptWAL writes six entries each to groups 1 and 2, closes the WAL and calls corrupt. It corrupts
// last, because each write rewrites the file's last partial page and would undo the corruption.
func newCorruptWAL(t *testing.T, o Options, corrupt func(t *testing.T, fs *vfs.Mem, w *WAL), beforeClose ...func(w *WAL)) *vfs.Mem {
	t.Helper()
	fs := vfs.NewMem()
	w := openWAL(t, fs, o)
	for i := uint64(1); i <= 6; i++ {
		appendEntries(t, mustGroup(t, w, 2), i, i, 1, 100)
		appendEntries(t, mustGroup(t, w, 1), i, i, 1, 100)
	}
	for _, f := range beforeClose {
		f(w)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	corrupt(t, fs, w)
	return fs
}

func TestDropRebuildsCorruptGroup(t *testing.T) {
	for name, corrupt := range map[string]func(t *testing.T, fs *vfs.Mem, w *WAL){
		"an entry":        func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, recordHeaderBytes+50) },
		"a record header": func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, 24) },
		"a batch record":  func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, -30) },
		"the first batch": func(t *testing.T, fs *vfs.Mem, w *WAL) { overwriteFile(t, fs, w.files[0].path, headerBytes+20, "\xa5") },
		"a file header":   func(t *testing.T, fs *vfs.Mem, w *WAL) { overwriteFile(t, fs, w.files[0].path, 20, "x") },
	} {
		t.Run(name, func(t *testing.T) {
			o := walOptions(t)
			o.FileBytes, o.Known = 16<<10, []uint64{1, 2}
			fs := newCorruptWAL(t, o, corrupt)
			w := openWAL(t, fs, o)
			if _, err := w.Group(1); !errors.Is(err, ErrDamaged) {
				t.Fatalf("Group(1) = %v, want ErrDamaged", err)
			}
			_, group2Err := w.Group(2)
			g, err := w.Drop(1)
			if err != nil {
				t.Fatal(err)
			}
			appendEntries(t, g, 4, 9, 2, 100)
			want := logContents(t, g)
			for range 2 {
				fs = fs.Crash(vfs.LoseAll)
				w = openWAL(t, fs, o)
				if got := logContents(t, mustGroup(t, w, 1)); !slices.Equal(got, want) {
					t.Fatalf("group 1 has %v, want %v", got, want)
				}
				if _, err := w.Group(2); fmt.Sprint(err) != fmt.Sprint(group2Err) {
					t.Fatalf("group 2 after the other was dropped: %v, want %v", err, group2Err)
				}
				defer w.Close()
			}
		})
	}
}

// Corrupt files are kept until every affected group has been dropped.
func TestCorruptFilesReleasedAfterAllDrops(t *testing.T) {
	o := walOptions(t)
	o.Known = []uint64{1, 2, 3}
	fs := newCorruptWAL(t, o, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, 24) })
	w := openWAL(t, fs, o)
	for gid := uint64(1); gid <= 3; gid++ {
		if !w.hasUnrepairedCorruption() {
			t.Fatalf("corruption cleared before group %d was dropped", gid)
		}
		if _, err := w.Drop(gid); err != nil {
			t.Fatal(err)
		}
	}
	testwait.For(t, "all old files to be released", func() bool { return w.Stats().Files == 1 })
	w.Close()
	w = openWAL(t, fs, o)
	defer w.Close()
	for gid := uint64(1); gid <= 4; gid++ {
		if got := logContents(t, mustGroup(t, w, gid)); len(got) != 0 {
			t.Errorf("group %d has %v, want no entries", gid, got)
		}
	}
}

func TestCorruptionAfterDropIsReported(t *testing.T) {
	o := walOptions(t)
	o.FileBytes = 16 << 10
	fs := newCorruptWAL(t, o, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 2, 24) }, func(w *WAL) {
		g, err := w.Drop(1)
		if err != nil {
			t.Fatal(err)
		}
		appendEntries(t, g, 1, 3, 2, 100)
	})
	w := openWAL(t, fs, o)
	defer w.Close()
	for gid := uint64(1); gid <= 2; gid++ {
		if _, err := w.Group(gid); !errors.Is(err, ErrDamaged) {
			t.Errorf("Group(%d) = %v, want ErrDamaged", gid, err)
		}
	}
}

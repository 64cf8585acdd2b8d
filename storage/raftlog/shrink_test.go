package raftlog

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"warren/internal/simtime"
	"warren/storage/vfs"
)

// openSparseWAL returns a WAL in whose files only the entries of group 1 are live.
func openSparseWAL(t *testing.T, fs vfs.FS) *WAL {
	w := openWAL(t, fs, walOptions(t))
	for i := uint64(1); i <= 16; i++ {
		appendEntries(t, mustGroup(t, w, 1), i, i, 1, 300)
		appendEntries(t, mustGroup(t, w, 2), i, i, 1, 1000)
	}
	if err := mustGroup(t, w, 2).DeleteRange(1, 16); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return w
}

func TestShrinkRewritesOnlyWithFreeSpace(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		w := openSparseWAL(t, vfs.NewMem())
		defer w.Close()
		before := w.Stats().Files
		w.Shrink(0)
		if n := w.Stats().Carried; n > 0 {
			t.Errorf("%d entries were rewritten on a full disk", n)
		}
		w.Shrink(1 << 20)
		if after := w.Stats().Files; after > before/2 {
			t.Errorf("%d of %d files are left", after, before)
		}
	})
}

func TestCrashWhileFreeingSpaceLosesNoEntry(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		w := openSparseWAL(t, fs)
		want := logContents(t, mustGroup(t, w, 1))
		var mu sync.Mutex
		var crashes []*vfs.Mem
		fs.Inject(func(vfs.Op, string) error {
			mu.Lock()
			defer mu.Unlock()
			crashes = append(crashes, fs.Crash(vfs.LoseAll), fs.Crash(vfs.LoseHalf))
			return nil
		})
		w.Shrink(1 << 20)
		w.ReleaseReserve()
		if n := w.ReserveBytes(); n != 0 {
			t.Errorf("%d bytes are still reserved", n)
		}
		appendEntries(t, mustGroup(t, w, 3), 1, 8, 1, 1000) // starts a file after the released one
		w.Close()
		for i, crashed := range crashes {
			recovered := openWAL(t, crashed, walOptions(t))
			if got := logContents(t, mustGroup(t, recovered, 1)); !slices.Equal(got, want) {
				t.Errorf("crash %d: got %v, want %v", i, got, want)
			}
			recovered.Close()
		}
	})
}

package raftlog

import (
	"testing"
	"testing/synctest"

	"warren/internal/simtime"
	"warren/storage/vfs"
)

func TestAgedSignaledOnlyForGroupsInOldFile(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		w := openWAL(t, vfs.NewMem(), walOptions(t))
		defer w.Close()
		old, recent := mustGroup(t, w, 1), mustGroup(t, w, 2)
		appendEntries(t, old, 1, 10, 1, 200)
		for i := uint64(1); w.Stats().Files <= recentFiles; i++ {
			if synctest.Wait(); len(old.Aged()) > 0 {
				t.Fatalf("Aged signaled with only %d files", w.Stats().Files)
			}
			appendEntries(t, recent, i, i, 1, 1500)
		}
		synctest.Wait()
		if len(old.Aged()) != 1 || len(recent.Aged()) != 0 {
			t.Errorf("Aged signals: old = %d, recent = %d; want 1, 0", len(old.Aged()), len(recent.Aged()))
		}
		appendEntries(t, old, 11, 12, 1, 200)
		if n, before := old.RecentEntryCount(), old.BytesBefore(2); n != 2 || before != 10*old.FileBytes()/12 {
			t.Errorf("recent entries = %d, want 2; BytesBefore = %d of %d", n, before, old.FileBytes())
		}
	})
}

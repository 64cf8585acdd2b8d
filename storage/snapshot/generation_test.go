package snapshot

import (
	"testing"

	"warren/storage/vfs"
)

func TestLatestSnapshotOfOneEntryIsKept(t *testing.T) {
	fs := newFS(t)
	for size := 1; size <= 20; size++ {
		s := openTestStore(t, fs)
		mustTakeSnapshot(t, s, 7, size)
		if err := s.Trim(); err != nil {
			t.Fatal(err)
		}
		fs = fs.Crash(vfs.LoseAll)
		list, err := openTestStore(t, fs).List()
		if err != nil || len(list) != 1 || list[0].Size != int64(size) {
			t.Fatalf("snapshot %d is not the one that was kept: %v", size, err)
		}
	}
}

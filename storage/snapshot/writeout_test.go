package snapshot

import (
	"testing"

	"warren/storage/vfs"
)

// The state can be large, because it may contain parts of large messages. It must be flushed in small steps,
// because the Raft log's syncs wait behind earlier writes to the same disk.
func TestLargeStateFlushedInSteps(t *testing.T) {
	const n = 10<<20 + 100
	fs := &vfs.WritebackRecorder{Mem: newFS(t)}
	s := openTestStore(t, fs)
	mustTakeSnapshot(t, s, 9, n)
	wantIntact(t, s, n)
	if fs.MostSynced > vfs.StepBytes {
		t.Errorf("a sync flushed %d bytes, want at most StepBytes", fs.MostSynced)
	}
	if fs.MostSent > vfs.StepBytes {
		t.Errorf("a WriteOut flushed %d bytes, want at most StepBytes", fs.MostSent)
	}
}

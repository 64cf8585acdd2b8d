package segment

import (
	"testing"

	"warren/storage/vfs"
)

// Large messages must be flushed in small steps, because the Raft log's syncs wait behind earlier writes to
// the same disk.
func TestSaveFlushesLargeMessagesInSteps(t *testing.T) {
	fs := &vfs.WritebackRecorder{Mem: vfs.NewMem()}
	fx, want := newFixture(t, fs, 1<<20), model{}
	put := func(seq uint64, n int) {
		fx.Put(1, seq, 0, 0, 0, testBody(1, seq, n))
		want.put(1, seq, Record{Body: testBody(1, seq, n)})
	}
	put(1, 5<<20)
	put(2, 3<<20)
	fx.pageAllOut()
	put(3, 4<<20) // written by the snapshot
	v := fx.View()
	fx.checkSaved(t, fs, v, want)
	v.Release()
	switch {
	case fs.Syncs == 0:
		t.Error("nothing was synced")
	case fs.MostSynced > vfs.StepBytes:
		t.Errorf("a sync flushed %d bytes, want at most StepBytes", fs.MostSynced)
	case fs.MostSent > vfs.StepBytes:
		t.Errorf("a WriteOut flushed %d bytes, want at most StepBytes", fs.MostSent)
	}
}

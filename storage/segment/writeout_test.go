package segment

import (
	"testing"

	"warren/storage/vfs"
)

// Large messages must be flushed in small steps, because the Raft log's syncs wait behind earlier writes to
// the same disk.
func TestSaveFlushesLargeMessagesInSteps(t *testing.T) {
	fs := &vfs.WritebackRecorder{Mem: vfs.NewMem()}
	d, want := newFixture(t, fs, 1<<20), model{}
	put := func(seq uint64, n int) {
		d.Put(1, seq, 0, 0, 0, body(1, seq, n))
		want.put(1, seq, Record{Body: body(1, seq, n)})
	}
	put(1, 5<<20)
	put(2, 3<<20)
	d.pageAllOut()
	put(3, 4<<20) // written by the snapshot
	v := d.View()
	d.checkSaved(t, fs, v, want)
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

package snapshot

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hashicorp/raft"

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

func TestIncomingFileFlushedAsItArrives(t *testing.T) {
	fs := &vfs.WritebackRecorder{Mem: newFS(t)}
	rcv, err := openTestStore(t, fs).StartReceive([]File{{Name: "a.seg", Bytes: 20 << 20, ID: "a"}}, unlimitedSpace)
	if err != nil {
		t.Fatal(err)
	}
	defer rcv.Close(false)

	piece := make([]byte, 256<<10)
	for off := int64(0); off < 20<<20; off += int64(len(piece)) {
		if err := rcv.WriteAt(0, piece, off); err != nil {
			t.Fatal(err)
		}
	}
	if fs.Syncs == 0 || fs.MostSynced > vfs.StepBytes {
		t.Errorf("one of %d syncs flushed %d bytes, want at most StepBytes", fs.Syncs, fs.MostSynced)
	}
}

// A later sync would not report the lost data.
func TestPartialFileRestartsAfterFlushError(t *testing.T) {
	fs := newFS(t)
	s, files := openTestStore(t, fs), []File{{Name: "a.seg", Bytes: 4 * vfs.StepBytes, ID: "a"}}
	rcv, err := s.StartReceive(files, unlimitedSpace)
	if err != nil {
		t.Fatal(err)
	}
	fs.Inject(func(op vfs.Op, _ string) error {
		if op == vfs.OpWriteOut {
			return errInjected
		}
		return nil
	})

	writeErr := rcv.WriteAt(0, make([]byte, vfs.StepBytes), 0)
	if err := rcv.Close(false); err != nil {
		t.Fatal(err)
	}
	rcv, err = s.StartReceive(files, unlimitedSpace)
	if err != nil || writeErr == nil || rcv.Missing()[0].From != 0 {
		t.Errorf("WriteAt = %v, and then StartReceive = %v; want an error and a restart", writeErr, err)
	}
}

func TestStateOfAPeerIsWrittenAsATransfer(t *testing.T) {
	fs := newFS(t)
	s, incoming := openTestStore(t, fs), &vfs.WritebackRecorder{Mem: fs}
	s.ReceiveThrough(incoming)
	sink, err := s.Create(raft.SnapshotVersionMax, 9, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}

	_, err = sink.(*Sink).ReadFrom(bytes.NewReader(make([]byte, 3*vfs.StepBytes)))
	if err := errors.Join(err, sink.Close()); err != nil {
		t.Fatal(err)
	}
	if incoming.MostSent == 0 {
		t.Error("the state was flushed like that of a local snapshot")
	}
}

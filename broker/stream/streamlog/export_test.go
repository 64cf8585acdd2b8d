package streamlog

import (
	"testing"
	"testing/synctest"

	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/chunk"
	"warren/storage/vfs"
)

// importAll imports the only stream of an export, which it reads in pieces that end inside chunks.
func (r *testReplica) importAll(x *Export) {
	var data []byte
	for piece, n := make([]byte, 50), 1; n > 0; data = append(data, piece[:n]...) {
		var err error
		if n, err = x.ReadAt(&x.Streams[0], int64(len(data)), piece); err != nil {
			r.t.Fatal(err)
		}
	}
	for step := uint64(0); len(data) > 0; step++ {
		c, rest, err := chunk.Parse(data)
		if err != nil {
			r.t.Fatal(err)
		}
		r.applyCommand(stream.Import(nil, 1, stream.Part{Step: step, Chunk: c}))
		data = rest
	}
}

func TestExportSurvivesRetentionAndClose(t *testing.T) {
	src, dst := openReplica(t, vfs.NewMem()), openReplica(t, vfs.NewMem())
	src.setSegmentBytes(1)
	src.publish(8)
	src.applyCommand(stream.Trim(3))
	x := src.Export()
	defer x.Release()
	if err := x.Await(t.Context()); err != nil {
		t.Fatal(err)
	}
	src.publish(2)
	src.applyCommand(stream.Trim(9))
	src.Close()
	dst.importAll(x)
	dst.publish(1)
	if s, err := dst.Stats(testStream), dst.checkContents(); s.First != 3 || s.Next != 9 || err != nil {
		t.Errorf("imported stream has stats %+v and check error %v, want offsets 3 to 9", s, err)
	}
}

// A publisher gets its confirm before Write runs, so Await must wait until the message is written or its
// stream is deleted.
func TestExportAwaitsWriteOrDeletion(t *testing.T) {
	for wantStreams, deleted := range [][]mq.QueueID{{testStream}, nil} {
		simtime.Test(t, func(t *testing.T) {
			r := openReplica(t, vfs.NewMem())
			r.applyWithoutWrite(0, r.message(0))
			x, done := r.Export(), make(chan error, 1)
			defer x.Release()
			go func() { done <- x.Await(t.Context()) }()
			synctest.Wait()
			if len(done) > 0 {
				t.Fatal("Await returned before the write")
			}
			r.Apply(stream.LogEntry{Term: 1, Index: 2}, &queue.Effects{Deleted: deleted})
			r.Write()
			if err := <-done; err != nil || len(x.Streams) != wantStreams {
				t.Errorf("%d streams, want %d; %v", len(x.Streams), wantStreams, err)
			}
		})
	}
}

// A backup can take hours. Meanwhile retention must keep removing newer segments, or a stream with a size
// limit could fill the disk.
func TestExportDoesNotPinLaterSegments(t *testing.T) {
	r := openReplica(t, vfs.NewMem())
	r.setSegmentBytes(1)
	r.publish(2)
	x := r.Export()
	defer x.Release()
	r.publish(20)
	r.applyCommand(stream.Trim(21))
	if names, err := r.fs.List(r.folder.Path("")); len(names) != 3 {
		t.Errorf("%d files, want the export's 2 and the last one; %v", len(names), err)
	}
}

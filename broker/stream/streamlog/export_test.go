package streamlog

import (
	"testing"
	"testing/synctest"

	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
	"warren/storage/vfs"
)

// importAll imports the only stream of an export, which it reads in pieces that end inside chunks.
func (r *replica) importAll(x *Export) {
	var all []byte
	for piece, n := make([]byte, 50), 1; n > 0; all = append(all, piece[:n]...) {
		var err error
		if n, err = x.ReadAt(&x.Streams[0], int64(len(all)), piece); err != nil {
			r.t.Fatal(err)
		}
	}
	for step := uint64(0); len(all) > 0; step++ {
		c, rest, err := chunk.Parse(all)
		if err != nil {
			r.t.Fatal(err)
		}
		r.command(stream.Import(nil, 1, stream.Part{Step: step, Chunk: c}))
		all = rest
	}
}

func TestExportSurvivesRetentionAndClose(t *testing.T) {
	from, to := open(t, vfs.NewMem()), open(t, vfs.NewMem())
	from.setSegmentBytes(1)
	from.publish(8)
	from.command(stream.Trim(3))
	x := from.Export()
	defer x.Release()
	if err := x.Await(t.Context()); err != nil {
		t.Fatal(err)
	}
	from.publish(2)
	from.command(stream.Trim(9))
	from.Close()
	to.importAll(x)
	to.publish(1)
	if s, err := to.Stats(testStream), to.checkAll(); s.First != 3 || s.Next != 9 || err != nil {
		t.Errorf("imported stream has stats %+v and check error %v, want offsets 3 to 9", s, err)
	}
}

// A publisher gets its confirm before Write runs, so Await must wait until the message is written or its
// stream is deleted.
func TestExportAwaitsWriteOrDeletion(t *testing.T) {
	for wantStreams, deleted := range [][]mq.QueueID{{testStream}, nil} {
		synctest.Test(t, func(t *testing.T) {
			r := open(t, vfs.NewMem())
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
	r := open(t, vfs.NewMem())
	r.setSegmentBytes(1)
	r.publish(2)
	x := r.Export()
	defer x.Release()
	r.publish(20)
	r.command(stream.Trim(21))
	if names, err := r.fs.List(r.folder.Path("")); len(names) != 3 {
		t.Errorf("%d files, want the export's 2 and the last one; %v", len(names), err)
	}
}

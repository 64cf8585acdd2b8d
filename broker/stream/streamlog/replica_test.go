package streamlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/chunk"
	"warren/storage/streamfile"
	"warren/storage/vfs"
)

const testStream mq.QueueID = 7

// testReplica applies a log whose entries depend only on their index, so a test can replay it.
type testReplica struct {
	*Replica
	t         *testing.T
	fs        *vfs.Mem
	index     uint64
	damageErr error
	padding   int // bytes of each message
}

func openReplica(t *testing.T, fs *vfs.Mem) *testReplica {
	r, err := Open(streamfile.NewCache(fs, 4), "/group/streams", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	x := &testReplica{Replica: r, t: t, fs: fs}
	r.OnDamage(func(err error) { x.damageErr = err })
	return x
}

func (r *testReplica) applyWithoutWrite(flags uint8, c mq.Content) {
	r.index++
	r.Apply(stream.LogEntry{Term: 1, Index: r.index, NowMs: 10 * int64(r.index)}, &queue.Effects{Streamed: []queue.Enqueued{{Queue: testStream, Flags: flags, Content: c}}})
}

func (r *testReplica) applyCommand(c mq.Content) {
	r.applyWithoutWrite(queue.StreamCommand, c)
	r.Write()
}

func (r *testReplica) setSegmentBytes(n int64) {
	r.applyCommand(stream.Configure(stream.Config{SegmentBytes: n, FilterBytes: 16}))
}

func (r *testReplica) message(offset uint64) mq.Content {
	return fmt.Appendf(mq.NewContent("", "", nil, 0), "%d%s", offset, strings.Repeat(".", r.padding))
}

func (r *testReplica) publish(n int) {
	for range n {
		r.applyWithoutWrite(0, r.message(r.Stats(testStream).Next))
		r.Write()
	}
}

// checkContents reads the stream as a cursor does, in pieces that end inside chunks.
func (r *testReplica) checkContents() error {
	ctx, stats := r.t.Context(), r.Stats(testStream)
	for next := stats.First; next < stats.Next; {
		at, _, err := r.Seek(ctx, testStream, Target{Offset: next})
		for b, piece := []byte(nil), make([]byte, 100+r.padding); err == nil && next < stats.Next; {
			var n int
			n, err = r.ReadAt(ctx, at, piece)
			b, at.Byte = append(b, piece[:n]...), at.Byte+int64(n)
			for c, rest, parseErr := chunk.Parse(b); parseErr != chunk.ErrShort; c, rest, parseErr = chunk.Parse(b) {
				if parseErr != nil {
					return parseErr
				}
				for offset, e := range c.Entries() {
					if offset != next || string(e.Data()) != string(r.message(next)) {
						return fmt.Errorf("read offset %d, want %d with its message", offset, next)
					}
					next++
				}
				b = rest
			}
		}
		if err != nil && !errors.Is(err, ErrSeek) {
			return err
		}
	}
	return nil
}

func TestSeekFindsEveryOffsetAndTime(t *testing.T) {
	r := openReplica(t, vfs.NewMem())
	r.padding = 100 << 10
	r.setSegmentBytes(2500 << 10) // large enough for three index marks per segment
	r.publish(60)
	for offset := range uint64(60) {
		timeMs := 10 * int64(offset+2)
		for _, target := range []Target{{Offset: offset}, {TimeMs: timeMs}, {TimeMs: timeMs - 9}} {
			if _, h, err := r.Seek(t.Context(), testStream, target); err != nil || h.First != offset {
				t.Fatalf("%+v: found offset %d, want %d; %v", target, h.First, offset, err)
			}
		}
	}
	if err := r.checkContents(); err != nil {
		t.Error(err)
	}
}

func TestReaderResumesAtFirstChunkAfterTrim(t *testing.T) {
	r := openReplica(t, vfs.NewMem())
	r.setSegmentBytes(1)
	r.publish(5)
	at, _, _ := r.Seek(t.Context(), testStream, Target{})
	r.applyCommand(stream.Trim(3))
	if _, err := r.ReadAt(t.Context(), at, make([]byte, 10)); !errors.Is(err, ErrSeek) {
		t.Fatal(err)
	}
	if _, h, err := r.Seek(t.Context(), testStream, Target{}); err != nil || h.First != 3 || r.damageErr != nil {
		t.Errorf("Seek found offset %d, error %v, damage %v; want offset 3", h.First, err, r.damageErr)
	}
}

func TestSeekWaitsForWrite(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openReplica(t, vfs.NewMem())
		r.setSegmentBytes(1)
		r.publish(1)
		r.applyWithoutWrite(0, r.message(1)) // seals the first segment, whose footer is not written yet
		var found atomic.Int32
		for offset := range uint64(2) {
			go func() {
				if _, h, err := r.Seek(t.Context(), testStream, Target{Offset: offset}); err == nil && h.First == offset {
					found.Add(1)
				}
			}()
		}
		synctest.Wait()
		foundBeforeWrite := found.Load()
		r.Write()
		synctest.Wait()
		if foundBeforeWrite != 0 || found.Load() != 2 || r.damageErr != nil {
			t.Errorf("%d seeks returned before the write and %d after, want 0 and 2; damage %v", foundBeforeWrite, found.Load(), r.damageErr)
		}
	})
}

func TestCanceledSeekLeavesNoWaiter(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openReplica(t, vfs.NewMem())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := r.Seek(ctx, testStream, Target{}); !errors.Is(err, context.DeadlineExceeded) || len(r.waiters) > 0 {
			t.Errorf("Seek = %v with %d waiters left, want a timeout and none", err, len(r.waiters))
		}
	})
}

func fillDisk(fs *vfs.Mem) (full *atomic.Bool) {
	full = new(atomic.Bool)
	full.Store(true)
	fs.Inject(func(op vfs.Op, _ string) error {
		if op == vfs.OpWrite && full.Load() {
			return syscall.ENOSPC
		}
		return nil
	})
	return full
}

func TestWriteResumesAfterDiskFull(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openReplica(t, vfs.NewMem())
		full := fillDisk(r.fs)
		time.AfterFunc(time.Minute, func() { full.Store(false) })
		r.publish(3)
		if err := r.checkContents(); err != nil {
			t.Error(err)
		}
	})
}

func TestCaptureFailsAfterAbandonedWrite(t *testing.T) {
	r := openReplica(t, vfs.NewMem())
	full := fillDisk(r.fs)
	r.StopRetries()
	r.publish(1)
	full.Store(false)
	r.publish(1)
	if _, err := r.Capture(); !errors.Is(err, syscall.ENOSPC) {
		t.Error(err)
	}
}

func TestVerifyDetectsCorruption(t *testing.T) {
	r := openReplica(t, vfs.NewMem())
	r.publish(3)
	at, h, _ := r.Seek(t.Context(), testStream, Target{Offset: 1})
	if err := r.Verify(at.Segment); err != nil {
		t.Fatal(err)
	}
	if err := r.folder.WriteAt(at.Segment.FileName(), []byte("x"), at.Byte+int64(h.Size())-1); err != nil {
		t.Fatal(err)
	}
	if err := r.Verify(at.Segment); err == nil || !errors.Is(r.damageErr, chunk.ErrDamaged) {
		t.Errorf("Verify = %v, damage = %v; want both to report the corruption", err, r.damageErr)
	}
}

func TestCapturePinsFilesUntilRelease(t *testing.T) {
	r := openReplica(t, vfs.NewMem())
	r.publish(3)
	c, err := r.Capture()
	if err != nil {
		t.Fatal(err)
	}
	r.Apply(stream.LogEntry{}, &queue.Effects{Deleted: []mq.QueueID{testStream}})
	r.Write()
	if err := c.Link(func(name, path string, _ int64, _ string) error { return r.fs.Link(path, "/group/"+name) }); err != nil {
		t.Fatal(err)
	}
	c.Release()
	if names, _ := r.fs.List(r.folder.Path("")); len(names) > 0 || r.fs.OpenFiles() > 0 {
		t.Errorf("after Release, files %q remain and %d are open; want none", names, r.fs.OpenFiles())
	}
}

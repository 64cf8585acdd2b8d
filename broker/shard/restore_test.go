package shard

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"warren/broker/peer"
	snapformat "warren/broker/shard/snapshot"
	"warren/fsm/queue"
	"warren/internal/testwait"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/storage/segment"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// followerShard is a shard that never leads, with its own files.
type followerShard struct {
	*Replica
	fs        vfs.FS
	pager     *segment.Pager
	snapshots *snapshot.Store
	dir       string
	batches   uint64
}

func newFollowerShard(t testing.TB, fs vfs.FS, dir string) *followerShard {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	r := &followerShard{fs: fs, dir: dir, pager: segment.NewPager(fs, tinyMemory, math.MaxInt64, BodySense(), log)}
	t.Cleanup(r.pager.Close)
	if err := fs.MkdirAll(dir); err != nil {
		t.Fatal(err)
	}
	folder, err := r.pager.Folder(path.Join(dir, "segments"))
	if err == nil {
		r.snapshots, err = snapshot.Open(fs, path.Join(dir, "snapshots"), 2, log)
	}
	if err != nil {
		t.Fatal(err)
	}
	r.Replica = New(1, Options{Clock: wallclock.Func(func() int64 { return 0 }), Folder: folder, Log: log})
	t.Cleanup(r.Close)
	return r
}

func encodeMessage(body string) []byte {
	return append(mq.NewContent("", "q", []byte{0, 0}, len(body)), body...)
}

// enqueue applies one entry that puts messages first to last into a queue.
func (r *followerShard) enqueue(q mq.QueueID, first, last int) {
	var ops []byte
	for i := first; i <= last; i++ {
		priority := uint8(0)
		if q == 2 {
			priority = uint8(i % 3)
		}
		ops = queue.AppendEnqueue(ops, []mq.QueueID{q}, 0, priority, -1, encodeMessage(fmt.Sprintf("%d of queue %d, %0200d", i, q, i)))
	}
	r.batches++
	r.apply(queue.AppendBatch(queue.AppendEntry(nil, 1, 0), queue.Origin{Node: 1, Incarnation: 1, Seq: r.batches}, ops))
}

func (r *followerShard) drop(q mq.QueueID, first, last mq.Seq) {
	r.apply(queue.AppendRemove(queue.AppendEntry(nil, 1, 0), q, first, last, mq.Purged))
}

func (r *followerShard) apply(entry []byte) {
	r.Apply([]peer.LogEntry{{Index: r.applied + 1, Term: 1, Data: entry}})
}

func (r *followerShard) saveSnapshot(t testing.TB) string {
	t.Helper()
	snap, err := r.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	k, err := r.snapshots.Create(1, r.applied, 1, new(snapshot.Reader).Meta().Configuration, 0, nil)
	if err == nil {
		_, err = snap.WriteTo(k)
	}
	if err == nil {
		err = k.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return k.ID()
}

func (r *followerShard) loadSnapshot(t testing.TB, id string) error {
	t.Helper()
	in, err := r.snapshots.LocalOpen(id)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	return r.Restore(in)
}

func (r *followerShard) dumpMessages(t testing.TB) string {
	t.Helper()
	var b strings.Builder
	for _, id := range r.state.Queues() {
		for seq, ok := r.state.Queue(id).Next(1); ok; seq, ok = r.state.Queue(id).Next(seq + 1) {
			var rec segment.Record
			var found bool
			testwait.For(t, "a message to be loaded", func() bool {
				r.mu.Lock() // the message may be paged out again after the unlock
				defer r.mu.Unlock()
				if r.damageErr == nil && !r.bodies.ResidentOrPrefetch(uint64(id), uint64(seq)) {
					return false
				}
				rec, found = r.bodies.Get(uint64(id), uint64(seq))
				return true
			})
			if found {
				fmt.Fprintf(&b, "%d/%d %d %q\n", id, seq, rec.Priority, rec.Body)
			}
		}
	}
	return b.String()
}

// newFilledShard returns a replica with three queues, partly on disk.
func newFilledShard(t testing.TB) *followerShard {
	r := newFollowerShard(t, vfs.NewMem(), "/data/1")
	for q := mq.QueueID(1); q <= 3; q++ {
		r.enqueue(q, 1, 2500)
	}
	r.drop(1, 1, 1500)
	r.drop(2, 100, 110)
	r.drop(3, 1, 2500)
	return r
}

func TestCloseRemovesSegments(t *testing.T) {
	r := newFilledShard(t)
	segments := path.Join(r.dir, "segments")
	testwait.For(t, "bodies to be paged out", func() bool { names, _ := r.fs.List(segments); return len(names) > 0 })
	r.saveSnapshot(t) // the snapshot keeps its own file
	r.Close()
	testwait.For(t, "the segments to be removed", func() bool { names, err := r.fs.List(segments); return err == nil && len(names) == 0 })
}

func TestLinkedSnapshotRoundTrip(t *testing.T) {
	r := newFilledShard(t)
	want, state := r.dumpMessages(t), r.state.AppendTo(nil)
	id := r.saveSnapshot(t)
	r.drop(1, 1, 2500)
	r.drop(2, 1, 2500)
	reopened := newFollowerShard(t, r.fs, r.dir) // this empties the segment folder
	if err := reopened.loadSnapshot(t, id); err != nil {
		t.Fatal(err)
	}
	if got := reopened.dumpMessages(t); got != want {
		t.Error("the messages differ")
	}
	if !bytes.Equal(reopened.state.AppendTo(nil), state) {
		t.Error("the state differs")
	}
	if !reopened.prioritizedQueues[2] || reopened.prioritizedQueues[1] {
		t.Errorf("prioritized = %v, want queue 2 and not queue 1", reopened.prioritizedQueues)
	}
	reopened.batches = r.batches
	reopened.enqueue(1, 2501, 2600)
	if got := reopened.dumpMessages(t); !strings.Contains(got, "2600 of queue 1") {
		t.Error("a message enqueued after the restore is missing")
	}
}

func TestLinkedSnapshotDoesNoBodyIO(t *testing.T) {
	fs := vfs.NewMem()
	r := newFollowerShard(t, fs, "/data/1")
	for i := range 20 {
		r.enqueue(1, i*1000+1, i*1000+1000)
	}
	r.saveSnapshot(t)
	r.pager.Close() // it may still be writing bodies that the snapshot has also written
	written, read := 0, 0
	count := func(op vfs.Op, name string) error {
		switch {
		case strings.HasSuffix(name, ".seg") && op == vfs.OpWrite:
			written++
		case strings.HasSuffix(name, ".seg") && op == vfs.OpRead:
			read++
		}
		return nil
	}
	fs.Inject(count)
	id := r.saveSnapshot(t)
	reopened := newFollowerShard(t, fs, r.dir)
	if err := reopened.loadSnapshot(t, id); err != nil {
		t.Fatal(err)
	}
	fs.Inject(nil)
	list, err := r.snapshots.Files(id)
	if err != nil || written > 0 || read > len(list) { // one read per segment header
		t.Errorf("%d writes, %d reads of %d segments, %v", written, read, len(list), err)
	}
	if got := reopened.pager.Stats(); got.HotBytes != 0 {
		t.Errorf("%d bytes of bodies are in memory", got.HotBytes)
	}
}

// transferSnapshot copies a snapshot to another store, as a follower does when it installs one.
func transferSnapshot(in *snapshot.Reader, to *snapshot.Store) (id string, err error) {
	a, err := to.StartReceive(in.Files(), func(int64) error { return nil })
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, a.Close(err == nil)) }()
	for _, l := range a.Missing() {
		b := make([]byte, l.Bytes-l.From)
		f, err := in.OpenFile(l.Index)
		if err != nil {
			return "", err
		}
		_, err = f.ReadAt(b, l.From)
		if err := errors.Join(err, f.Close(), a.WriteAt(l.Index, b, l.From), a.Finish(l.Index)); err != nil {
			return "", err
		}
	}
	meta := in.Meta()
	if err := a.WriteState(in, meta.Size); err != nil {
		return "", err
	}
	state, err := a.Offer(meta.Index, meta.Term)
	if err != nil {
		return "", err
	}
	k, err := to.Create(1, meta.Index, meta.Term, meta.Configuration, 0, nil)
	if err != nil {
		return "", err
	}
	if _, err := io.Copy(k, state); err != nil {
		return "", errors.Join(err, k.Cancel())
	}
	return k.ID(), k.Close()
}

func TestTransferredSnapshotIncludesSegments(t *testing.T) {
	r := newFilledShard(t)
	want := r.dumpMessages(t)
	in, err := r.snapshots.LocalOpen(r.saveSnapshot(t))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	other := newFollowerShard(t, vfs.NewMem(), "/data/2")
	other.enqueue(7, 1, 10)
	id, err := transferSnapshot(in, other.snapshots)
	if err == nil {
		err = other.loadSnapshot(t, id)
	}
	if err != nil {
		t.Fatal(err)
	}
	if other.dumpMessages(t) != want {
		t.Error("the messages differ")
	}
	id = other.saveSnapshot(t) // a local snapshot
	reopened := newFollowerShard(t, other.fs, other.dir)
	if err := reopened.loadSnapshot(t, id); err != nil {
		t.Fatal(err)
	}
	if reopened.dumpMessages(t) != want {
		t.Error("the messages differ after restoring a local snapshot")
	}
}

func TestInlineSnapshotRoundTrip(t *testing.T) {
	r := newFilledShard(t)
	want := r.dumpMessages(t)
	snap, err := r.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	var b bytes.Buffer
	if _, err := snap.WriteTo(&b); err != nil || b.Bytes()[0] != snapformat.VersionInline {
		t.Fatalf("format version = %d, err = %v, want the inline version", b.Bytes()[0], err)
	}
	other := newFollowerShard(t, vfs.NewMem(), "/data/2")
	if err := other.Restore(&b); err != nil {
		t.Fatal(err)
	}
	if other.dumpMessages(t) != want {
		t.Error("the messages differ")
	}
}

func TestCorruptSegmentMarksReplicaDamaged(t *testing.T) {
	r := newFilledShard(t)
	want := map[string]bool{}
	for _, line := range strings.Split(r.dumpMessages(t), "\n") {
		want[line] = true
	}
	id := r.saveSnapshot(t)
	files, err := r.snapshots.Files(id)
	if err != nil || len(files) == 0 {
		t.Fatalf("snapshot files = %v, %v, want at least one", files, err)
	}
	f, err := r.fs.Edit(path.Join(r.dir, "snapshots", id, files[0].Name))
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	if _, err := f.ReadAt(b[:], files[0].Bytes/2); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b[:], files[0].Bytes/2); err != nil {
		t.Fatal(err)
	}
	reopened := newFollowerShard(t, r.fs, r.dir)
	if err := reopened.loadSnapshot(t, id); err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(reopened.dumpMessages(t), "\n") {
		if !want[line] {
			t.Fatalf("the shard returned the corrupt message %q", line)
		}
	}
	if err := reopened.Damaged(); !errors.Is(err, segment.ErrDamaged) {
		t.Errorf("Damaged = %v, want ErrDamaged", err)
	}
	if _, err := reopened.Snapshot(); !errors.Is(err, segment.ErrDamaged) {
		t.Errorf("Snapshot of a damaged replica = %v, want ErrDamaged", err)
	}
}

func TestRestoreDetectsBodyMismatch(t *testing.T) {
	for _, corrupt := range []func(*followerShard){
		func(r *followerShard) { r.bodies.Drop(1, 2000, 2000) },
		func(r *followerShard) { r.bodies.Put(1, 9000, 0, 0, -1, encodeMessage("x")) },
		func(r *followerShard) { r.bodies.Put(9, 1, 0, 0, -1, encodeMessage("x")) },
	} {
		r := newFilledShard(t)
		r.mu.Lock()
		corrupt(r)
		r.mu.Unlock()
		id := r.saveSnapshot(t)
		other := newFollowerShard(t, r.fs, r.dir)
		if err := other.loadSnapshot(t, id); err == nil {
			t.Error("Restore succeeded although state and bodies differ")
		}
	}
}

func TestFailedRestoreLeavesShardUnchanged(t *testing.T) {
	fs := vfs.NewMem()
	r := newFollowerShard(t, fs, "/data/1")
	r.enqueue(1, 1, 2500)
	id := r.saveSnapshot(t)
	r.drop(1, 1, 1000)
	r.enqueue(2, 1, 500)
	want, state := r.dumpMessages(t), r.state.AppendTo(nil)
	for _, op := range []vfs.Op{vfs.OpLink, vfs.OpOpen, vfs.OpRead} {
		in, err := r.snapshots.LocalOpen(id)
		if err != nil {
			t.Fatal(err)
		}
		fs.Inject(func(called vfs.Op, _ string) error {
			if called == op {
				return syscall.ENOSPC
			}
			return nil
		})
		err = r.Restore(in)
		fs.Inject(nil)
		in.Close()
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("with a failing %s: err = %v, want ENOSPC", op, err)
		}
		if r.dumpMessages(t) != want || !bytes.Equal(r.state.AppendTo(nil), state) || r.Damaged() != nil {
			t.Fatalf("shard changed after a failed %s: %v", op, r.Damaged())
		}
	}
	if err := r.loadSnapshot(t, id); err != nil {
		t.Fatal(err)
	}
	if got := r.dumpMessages(t); got == want || !strings.Contains(got, "2500 of queue 1") {
		t.Error("the final restore had no effect")
	}
}

// truncatedSnapshot is a prefix of a snapshot whose linked files are intact.
type truncatedSnapshot struct {
	io.Reader
	folder string
}

func (c truncatedSnapshot) Folder() string { return c.folder }

func TestRestoreRejectsTruncatedSnapshot(t *testing.T) {
	r := newFollowerShard(t, vfs.NewMem(), "/data/1")
	r.enqueue(1, 1, 30)
	in, err := r.snapshots.LocalOpen(r.saveSnapshot(t))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	whole, err := io.ReadAll(in)
	if err != nil {
		t.Fatal(err)
	}
	other := newFollowerShard(t, r.fs, "/data/2")
	for n := range whole {
		if n > 300 && n%97 != 0 && n != len(whole)-1 {
			continue
		}
		if err := other.Restore(truncatedSnapshot{bytes.NewReader(whole[:n]), in.Folder()}); err == nil {
			t.Fatalf("restored from %d of %d bytes", n, len(whole))
		}
	}
	if err := other.Restore(truncatedSnapshot{bytes.NewReader(whole), in.Folder()}); err != nil {
		t.Error(err)
	}
}

// BenchmarkCapture measures how long a snapshot blocks Apply, with 10 million messages in one queue and in
// 10,000 queues.
func BenchmarkCapture(b *testing.B) {
	for _, queues := range []int{1, 10_000} {
		b.Run(fmt.Sprintf("queues=%d", queues), func(b *testing.B) {
			const count, run = 10_000_000, 1000
			log := slog.New(slog.DiscardHandler)
			pager := segment.NewPager(vfs.OS{}, 64<<20, math.MaxInt64, BodySense(), log)
			defer pager.Close()
			folder, err := pager.Folder(b.TempDir())
			if err != nil {
				b.Fatal(err)
			}
			r := &followerShard{Replica: New(1, Options{Clock: wallclock.Func(func() int64 { return 0 }), Folder: folder, Log: log})}
			defer r.Close()
			for i := range count / run {
				var ops []byte
				for range run {
					ops = queue.AppendEnqueue(ops, []mq.QueueID{mq.QueueID(i%queues + 1)}, 0, 0, -1, encodeMessage(""))
				}
				r.apply(queue.AppendBatch(queue.AppendEntry(nil, 1, 0), queue.Origin{Node: 1, Incarnation: 1, Seq: r.applied + 1}, ops))
			}
			var worst time.Duration
			b.ResetTimer()
			for range b.N {
				start := time.Now()
				snap, err := r.Snapshot()
				worst = max(worst, time.Since(start))
				if err != nil {
					b.Fatal(err)
				}
				b.StopTimer()
				snap.Release()
				b.StartTimer()
			}
			b.ReportMetric(float64(worst.Microseconds()), "worst-µs")
		})
	}
}

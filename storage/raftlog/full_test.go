package raftlog

import (
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/storage/vfs"
)

// fullDiskFS is a file system that can simulate a full disk.
type fullDiskFS struct {
	*vfs.Mem
	full atomic.Bool
	ops  map[vfs.Op]bool // operations that fail while full is set
}

func newFullDisk(ops ...vfs.Op) *fullDiskFS {
	d := &fullDiskFS{Mem: vfs.NewMem(), ops: map[vfs.Op]bool{}}
	for _, op := range ops {
		d.ops[op] = true
	}
	d.Inject(func(op vfs.Op, name string) error {
		if d.full.Load() && d.ops[op] {
			return &fs.PathError{Op: string(op), Path: name, Err: syscall.ENOSPC}
		}
		return nil
	})
	return d
}

// fillDisk appends entries until three appends have failed, and returns the next index.
func fillDisk(t *testing.T, g *GroupLog, next, term uint64) uint64 {
	t.Helper()
	for failed := 0; failed < 3; {
		switch err := g.StoreLog(testEntry(next, term, 200)); {
		case err == nil:
			next++
		case errors.Is(err, syscall.ENOSPC):
			failed++
		default:
			t.Fatal(err)
		}
	}
	return next
}

// Appends fail on a full disk and resume when space is free, whether preallocation or the write fails.
func TestAppendsResumeAfterFullDisk(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpAllocate, vfs.OpWrite} {
		d := newFullDisk(op)
		w := openWAL(t, d, walOptions(t))
		g, other := mustGroup(t, w, 1), mustGroup(t, w, 2)
		appendEntries(t, other, 1, 3, 1, 100)
		d.full.Store(true)
		next := fillDisk(t, g, 1, 1)
		d.full.Store(false)
		appendEntries(t, g, next, next+20, 2, 500)
		appendEntries(t, other, 4, 6, 2, 100)
		for _, g := range []*GroupLog{g, other} {
			want := logContents(t, g)
			recovered := openWAL(t, d.Crash(vfs.LoseAll), walOptions(t))
			if got := logContents(t, mustGroup(t, recovered, g.gid)); !slices.Equal(got, want) {
				t.Errorf("%s: got %v, want %v", op, got, want)
			}
			recovered.Close()
		}
		if last, _ := g.LastIndex(); last != next+20 {
			t.Errorf("%s: LastIndex = %d", op, last)
		}
		w.Close()
	}
}

func TestDeletePrefixOnFullDisk(t *testing.T) {
	d := newFullDisk(vfs.OpAllocate)
	w := openWAL(t, d, walOptions(t))
	g := mustGroup(t, w, 1)
	appendEntries(t, g, 1, 3, 1, 100)
	d.full.Store(true)
	fillDisk(t, mustGroup(t, w, 2), 1, 1)
	if err := g.DeleteRange(1, 3); err != nil {
		t.Fatal(err)
	}
	if last, _ := g.LastIndex(); last != 0 {
		t.Errorf("LastIndex = %d, want 0", last)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	d.full.Store(false)
	w = openWAL(t, d, walOptions(t))
	defer w.Close()
	if got := logContents(t, mustGroup(t, w, 1)); len(got) != 0 {
		t.Errorf("deleted entries reappeared: %v", got)
	}
}

// No file is released until a corrupt log is dropped, so Drop must work on a full disk.
func TestDropOnFullDisk(t *testing.T) {
	d := newFullDisk(vfs.OpAllocate)
	o := walOptions(t)
	o.Known, o.FileBytes = []uint64{1, 2}, 64<<10 // a smaller file reserves space for only about two deletions
	w := openWAL(t, d, o)
	appendEntries(t, mustGroup(t, w, 1), 1, 20, 1, 200)
	appendEntries(t, mustGroup(t, w, 2), 1, 3, 1, 200)
	corruptRecord(t, d.Mem, w, 1, 2, recordHeaderBytes+50)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWAL(t, d, o)
	defer w.Close()
	d.full.Store(true)
	next := fillDisk(t, mustGroup(t, w, 2), 4, 1)
	for mustGroup(t, w, 2).StoreLog(testEntry(next, 1, 0)) == nil {
		next++
	}
	for range 2 { // the first drop may fit without using the reserved space
		if _, err := w.Drop(1); err != nil {
			t.Fatal(err)
		}
	}
	first, _ := mustGroup(t, w, 2).FirstIndex()
	if err := mustGroup(t, w, 2).DeleteRange(first, 3); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "a file to be released", func() bool { return w.Stats().Recycled > 0 || w.Stats().Files < 3 })
}

// Raft assumes that storing the replacement of a deleted suffix succeeds. The space for it must stay
// reserved, whatever other groups store or delete.
func TestSuffixReplacementReservedOnFullDisk(t *testing.T) {
	d := newFullDisk(vfs.OpAllocate)
	o := walOptions(t)
	o.FileBytes = 64 << 10
	w := openWAL(t, d, o)
	defer w.Close()
	truncatedLogs := []*GroupLog{mustGroup(t, w, 1), mustGroup(t, w, 2)}
	for _, g := range truncatedLogs {
		appendEntries(t, g, 1, 9, 1, 100)
	}
	d.full.Store(true)
	for _, g := range truncatedLogs {
		if err := g.DeleteRange(5, 9); err != nil {
			t.Fatal(err)
		}
	}
	other := mustGroup(t, w, 3)
	next := fillDisk(t, other, 1, 1)
	rejected := false
	for i := uint64(1); i < next && !rejected; i++ {
		rejected = other.DeleteRange(i, i) != nil
	}
	if !rejected {
		t.Errorf("%d deletions succeeded, using space reserved for other groups", next)
	}
	for _, g := range truncatedLogs {
		if err := g.StoreLog(testEntry(5, 2, 15<<10)); err != nil {
			t.Fatal(err)
		}
		if err := g.DeleteRange(3, 5); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("suffix deletion without space for its replacement: %v, want ENOSPC", err)
		}
		if last, _ := g.LastIndex(); last != 5 {
			t.Errorf("LastIndex = %d, want 5", last)
		}
	}
}

// If the replacement of a deleted suffix does not fit in the reserved space, the error must be fatal.
// Otherwise Raft would append after entries that do not exist.
func TestFailedSuffixReplacementIsFatal(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpAllocate, vfs.OpWrite} {
		d := newFullDisk(op)
		o := walOptions(t)
		fatalCalls := 0
		o.Fatal = func(error) { fatalCalls++ }
		w := openWAL(t, d, o)
		g := mustGroup(t, w, 1)
		appendEntries(t, g, 1, 2, 1, 500)
		if err := g.DeleteRange(2, 2); err != nil {
			t.Fatal(err)
		}
		d.full.Store(true)
		for range 2 { // the first attempt may use the prepared file
			if err := g.StoreLog(testEntry(2, 2, 5000)); err != nil {
				break
			}
			if err := g.DeleteRange(2, 2); err != nil {
				break
			}
		}
		if fatalCalls == 0 {
			t.Errorf("%s: Fatal was not called", op)
		}
		w.Close()
	}
}

func TestFullDiskRequestsSnapshots(t *testing.T) {
	d := newFullDisk(vfs.OpAllocate)
	w := openWAL(t, d, walOptions(t))
	defer w.Close()
	g := mustGroup(t, w, 1)
	appendEntries(t, g, 1, 50, 1, 200)
	d.full.Store(true)
	fillDisk(t, g, 51, 1)
	<-g.Pinned()
}

// A rewrite of live entries that fails on a full disk must not be retried in a busy loop.
func TestRewriteBacksOffOnFullDisk(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const maxFailures = 100
		var full atomic.Bool
		var failedAllocations atomic.Int32
		d := vfs.NewMem()
		d.Inject(func(op vfs.Op, name string) error {
			if op == vfs.OpAllocate && full.Load() && failedAllocations.Add(1) <= maxFailures { // bounded, so that the test terminates
				return &fs.PathError{Op: string(op), Path: name, Err: syscall.ENOSPC}
			}
			return nil
		})
		w := openWAL(t, d, walOptions(t))
		defer w.Close()
		idle, busy := mustGroup(t, w, 1), mustGroup(t, w, 2)
		appendEntries(t, idle, 1, 1, 1, 100)
		appendEntries(t, busy, 1, 50, 1, 200)
		full.Store(true)
		next := fillDisk(t, busy, 51, 1)
		for busy.StoreLog(testEntry(next, 1, 1)) == nil { // leave no space for the rewrite
			next++
		}
		if err := busy.DeleteRange(1, next-5); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if n := failedAllocations.Load(); n >= maxFailures {
			t.Fatal("allocation retried without backoff")
		}
		full.Store(false)
		time.Sleep(diskFullInterval)
		appendEntries(t, busy, next, next+100, 1, 200)
		if err := busy.DeleteRange(next-4, next+90); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if s := w.Stats(); s.Files > 6 {
			t.Errorf("files = %d after space was freed, want at most 6", s.Files)
		}
	})
}

// Raft panics if it cannot store a term, so the write is retried until there is space.
func TestTermWriteRetriedOnFullDisk(t *testing.T) {
	b := openTestBolt(t, t.TempDir()+"/log", Options{})
	tries := 0
	err := b.retryWhileDiskFull("store CurrentTerm", func() error {
		if tries++; tries < 2 {
			return &fs.PathError{Op: "write", Err: syscall.ENOSPC}
		}
		return nil
	})
	if err != nil || tries != 2 {
		t.Errorf("got %v after %d attempts, want success after 2", err, tries)
	}
}

// A write that a full disk rejects may be retried. The same error from an fsync is fatal.
func TestFullDiskInFsyncIsFatal(t *testing.T) {
	fatalCalls := 0
	b := openTestBolt(t, t.TempDir()+"/log", Options{Fatal: func(error) { fatalCalls++ }})
	for _, c := range []struct {
		err  error
		want int
	}{{&fs.PathError{Op: "write", Err: syscall.ENOSPC}, 0}, {syscall.ENOSPC, 1}, {&fs.PathError{Op: "sync", Err: syscall.ENOSPC}, 1}} {
		fatalCalls = 0
		if err := b.write("store entries", func() error { return c.err }); !errors.Is(err, syscall.ENOSPC) || fatalCalls != c.want {
			t.Errorf("%#v: Fatal was called %d times, want %d", c.err, fatalCalls, c.want)
		}
	}
}

func TestDeleteRetryAfterFullDisk(t *testing.T) {
	for _, c := range []struct{ first, last uint64 }{{1, 4}, {7, 9}, {1, 9}} {
		d := newFullDisk(vfs.OpWrite)
		w := openWAL(t, d, walOptions(t))
		g := mustGroup(t, w, 1)
		appendEntries(t, g, 1, 9, 1, 100)
		d.full.Store(true)
		if err := g.DeleteRange(c.first, c.last); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		d.full.Store(false)
		if err := g.DeleteRange(c.first, c.last); err != nil {
			t.Fatal(err)
		}
		want := 9 - int(c.last-c.first+1)
		if got := logContents(t, g); len(got) != want {
			t.Errorf("after deleting %d..%d: contents = %v", c.first, c.last, got)
		}
		w.Close()
	}
}

// The first write to a new file may fail or never happen. Until that write is durable, the previous file must
// be kept even if it has no live entries. Otherwise recovery would mistake a drained log for a new one.
func TestLastFileKeptUntilSuccessorWritten(t *testing.T) {
	d := newFullDisk(vfs.OpWrite)
	w := openWAL(t, d, walOptions(t))
	g := mustGroup(t, w, 1)
	appendEntries(t, g, 1, 3, 1, 100)
	if err := g.DeleteRange(1, 3); err != nil {
		t.Fatal(err)
	}
	next := <-w.recycler.prepared
	w.recycler.close() // the test drives the recycler from here on
	if next.err != nil {
		t.Fatal(next.err)
	}
	w.switchToFile(next.file)
	if more, err := w.recycler.cleanOldest(); more || err != nil {
		t.Errorf("cleanOldest = %v, %v; want false, nil", more, err)
	}
	recovered := openWAL(t, d.Crash(vfs.LoseNothing), walOptions(t))
	if recovered.Fresh() {
		t.Error("Fresh = true after a crash, want false")
	}
	recovered.Close()
	d.full.Store(true)
	w.batch = nil
	if err := w.write(w.appendBatchRecord(nil)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("write on a full disk = %v, want ENOSPC", err)
	}
	if more, err := w.recycler.cleanOldest(); more || err != nil || w.Stats().Files != 1 {
		t.Errorf("cleanOldest = %v, %v with %d files; want false, nil with 1", more, err, w.Stats().Files)
	}
	if err := w.closeFiles(); err != nil {
		t.Error(err)
	}
}

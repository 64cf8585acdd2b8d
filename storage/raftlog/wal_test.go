package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/internal/testwait"
	"warren/storage/vfs"
)

// testHungAfter keeps a busy machine or disk from counting as a hung disk.
const testHungAfter = time.Hour

func walOptions(t testing.TB) Options {
	return Options{
		Log: slog.New(slog.DiscardHandler), FileBytes: 4 << 10, HungAfter: testHungAfter,
		Fatal: func(err error) { t.Errorf("fatal: %v", err) },
	}
}

func openWAL(t testing.TB, fs vfs.FS, o Options) *WAL {
	t.Helper()
	w, err := OpenWAL(fs, "/wal", o)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func mustGroup(t testing.TB, w *WAL, gid uint64) *GroupLog {
	t.Helper()
	g, err := w.Group(gid)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// logContents returns a description of each entry of g.
func logContents(t testing.TB, g *GroupLog) (out []string) {
	t.Helper()
	first, _ := g.FirstIndex()
	last, _ := g.LastIndex()
	if first == 0 {
		return nil
	}
	for i := first; i <= last; i++ {
		var l raft.Log
		if err := g.GetLog(i, &l); err != nil {
			t.Fatalf("group %d has %d..%d: %v", g.gid, first, last, err)
		}
		out = append(out, describeEntry(&l))
	}
	return out
}

func describeEntry(l *raft.Log) string {
	if len(l.Data) > 0 && !bytes.Equal(l.Data, bytes.Repeat(l.Data[:1], len(l.Data))) {
		return fmt.Sprintf("%d is garbled", l.Index)
	}
	return fmt.Sprintf("%d:%d:%d:%d:%s", l.Index, l.Term, l.Type, len(l.Data), l.Extensions)
}

func appendEntries(t testing.TB, g *GroupLog, first, last, term uint64, n int) {
	t.Helper()
	for i := first; i <= last; i++ {
		if err := g.StoreLog(testEntry(i, term, n)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWALEntriesSurviveReopen(t *testing.T) {
	fs := vfs.NewMem()
	w := openWAL(t, fs, walOptions(t))
	a, b := mustGroup(t, w, 1), mustGroup(t, w, 1<<40)
	appendEntries(t, a, 1, 30, 1, 100)
	appendEntries(t, b, 7, 9, 2, 5000) // larger than a file
	if err := b.StoreLogs([]*raft.Log{{Index: 10, Term: 3, Type: raft.LogConfiguration, Data: []byte("x"), Extensions: []byte("ext")}}); err != nil {
		t.Fatal(err)
	}
	wantA, wantB := logContents(t, a), logContents(t, b)
	for range 3 {
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		w = openWAL(t, fs, walOptions(t))
		a, b = mustGroup(t, w, 1), mustGroup(t, w, 1<<40)
		if got := logContents(t, a); !slices.Equal(got, wantA) || len(got) != 30 {
			t.Fatalf("group 1 has %v, want %v", got, wantA)
		}
		if got := logContents(t, b); !slices.Equal(got, wantB) || len(got) != 4 {
			t.Fatalf("group 2 has %v, want %v", got, wantB)
		}
		var l raft.Log
		if err := a.GetLog(31, &l); !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatal(err)
		}
	}
	w.Close()
}

// A corrupt entry keeps its file from being released until its group, which is notified, is dropped.
func TestCorruptEntryInOldFileIsReported(t *testing.T) {
	fs := vfs.NewMem()
	w := openWAL(t, fs, walOptions(t))
	defer w.Close()
	busy, slow := mustGroup(t, w, 1), mustGroup(t, w, 2)
	appendEntries(t, slow, 1, 2, 1, 10)
	appendEntries(t, busy, 1, 500, 1, 200)
	corruptRecord(t, fs, w, 2, 1, recordHeaderBytes+5)
	if err := busy.DeleteRange(1, 495); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the corruption to be found", func() bool { return errors.Is(slow.CorruptionErr(), ErrDamaged) })
	<-slow.Pinned()
	if _, err := w.Drop(2); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "files to be released", func() bool { return w.Stats().Files < 12 })
	if err := errors.Join(slow.CorruptionErr(), busy.CorruptionErr()); err != nil {
		t.Error(err)
	}
}

func TestOldFilesAreRecycled(t *testing.T) {
	fs := vfs.NewMem()
	w := openWAL(t, fs, walOptions(t))
	busy, slow := mustGroup(t, w, 1), mustGroup(t, w, 2)
	appendEntries(t, slow, 1, 2, 1, 10)
	for i := uint64(1); i <= 2000; i++ {
		appendEntries(t, busy, i, i, 1, 200)
		if i%50 == 0 {
			first, _ := busy.FirstIndex()
			if err := busy.DeleteRange(first, i-5); err != nil {
				t.Fatal(err)
			}
		}
	}
	testwait.For(t, "files to be released", func() bool { return w.Stats().Files < 12 })
	s := w.Stats()
	if s.Recycled == 0 || s.Carried == 0 {
		t.Errorf("%+v: want rewritten entries and recycled files", s)
	}
	want := logContents(t, busy)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWAL(t, fs, walOptions(t))
	defer w.Close()
	if got := logContents(t, mustGroup(t, w, 1)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := logContents(t, mustGroup(t, w, 2)); len(got) != 2 {
		t.Errorf("the slow group has %v, want 2 entries", got)
	}
}

func TestGroupsShareSyncs(t *testing.T) {
	fs := vfs.NewMem()
	w := openWAL(t, fs, walOptions(t))
	defer w.Close()
	syncStarted, releaseSync := make(chan struct{}), make(chan struct{})
	onNextSync(fs, w, func() error { close(syncStarted); <-releaseSync; return nil })
	var wg sync.WaitGroup
	wg.Go(func() { appendEntries(t, mustGroup(t, w, 1), 1, 1, 1, 10) })
	<-syncStarted
	before := w.Stats().Rounds
	for gid := uint64(2); gid < 12; gid++ {
		wg.Go(func() { appendEntries(t, mustGroup(t, w, gid), 1, 1, 1, 10) })
	}
	testwait.For(t, "ten queued requests", func() bool { w.mu.Lock(); defer w.mu.Unlock(); return len(w.queue) == 10 })
	close(releaseSync)
	wg.Wait()
	if got := w.Stats().Rounds - before; got != 2 {
		t.Errorf("11 groups took %d writes, want 2", got)
	}
}

func TestConcurrentGroups(t *testing.T) {
	fs := vfs.NewMem()
	o := walOptions(t)
	o.CacheBytes = 3000
	w := openWAL(t, fs, o)
	var wg sync.WaitGroup
	for gid := uint64(1); gid <= 6; gid++ {
		wg.Go(func() {
			r := rand.New(rand.NewPCG(gid, 1))
			g, err := w.Group(gid)
			if err != nil {
				t.Error(err)
				return
			}
			for i := uint64(1); i <= 300; i++ {
				if err := g.StoreLog(testEntry(i, 1, r.IntN(500))); err != nil {
					t.Error(err)
					return
				}
				var l raft.Log
				first, _ := g.FirstIndex()
				if err := g.GetLog(first+r.Uint64N(i-first+1), &l); err != nil {
					t.Error(err)
				}
				if i%(20*gid) == 0 {
					if err := g.DeleteRange(first, i-3); err != nil {
						t.Error(err)
					}
				}
			}
		})
		wg.Go(func() { // concurrent reads, as in replication and compaction
			g, err := w.Group(gid)
			if err != nil {
				return
			}
			for range 500 {
				var l raft.Log
				first, _ := g.FirstIndex()
				if err := g.GetLog(first, &l); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if w.cachedBytes.Bytes() > o.CacheBytes {
		t.Errorf("%d bytes in memory, the limit is %d", w.cachedBytes.Bytes(), o.CacheBytes)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWAL(t, fs, o)
	defer w.Close()
	for gid := uint64(1); gid <= 6; gid++ {
		if last, _ := mustGroup(t, w, gid).LastIndex(); last != 300 {
			t.Errorf("group %d: LastIndex = %d, want 300", gid, last)
		}
		logContents(t, mustGroup(t, w, gid))
	}
}

// TestRecovery opens a WAL whose files were torn, corrupted or removed.
func TestRecovery(t *testing.T) {
	for _, c := range []struct {
		name          string
		close         bool // close cleanly, which marks everything as synced
		corrupt       func(t *testing.T, fs *vfs.Mem, w *WAL)
		want          int    // entries of group 1
		damagedGroups string // ids of the groups that report corruption
	}{
		{"nothing", true, func(*testing.T, *vfs.Mem, *WAL) {}, 6, ""},
		{"an unfinished file", true, func(t *testing.T, fs *vfs.Mem, _ *WAL) { overwriteFile(t, fs, "/wal/0000000000000009.wal.new", 0, "x") }, 6, ""},
		{"an unrelated file", true, func(t *testing.T, fs *vfs.Mem, _ *WAL) { overwriteFile(t, fs, "/wal/note", 0, "x") }, 6, ""},
		{"a torn last entry", false, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 6, recordHeaderBytes+50) }, 5, ""},
		{"a torn last header", false, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 6, 20) }, 5, ""},
		{"a damaged last entry after Close", true, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 6, recordHeaderBytes+50) }, 0, "1"},
		{"a damaged entry", false, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, recordHeaderBytes+50) }, 0, "1"},
		{"a damaged entry of another group", false, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 2, 3, recordHeaderBytes+50) }, 6, "2"},
		{"a damaged record header", false, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, 24) }, 0, "12"},
		{"a damaged batch record", false, func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, -30) }, 0, "12"},
		{"a damaged file header", false, func(t *testing.T, fs *vfs.Mem, w *WAL) { overwriteFile(t, fs, w.files[0].path, 20, "x") }, 0, "12"},
		{"a file is missing", true, func(t *testing.T, fs *vfs.Mem, w *WAL) {
			next := openWAL(t, fs, walOptions(t))
			appendEntries(t, mustGroup(t, next, 2), 7, 7, 1, 100)
			removed := next.file.path
			next.Close()
			openWAL(t, fs, walOptions(t)).Close()
			if err := fs.Remove(removed); err != nil {
				t.Fatal(err)
			}
		}, 0, "12"},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := vfs.NewMem()
			o := walOptions(t)
			o.FileBytes = 16 << 10
			w := openWAL(t, fs, o)
			for i := uint64(1); i <= 6; i++ {
				appendEntries(t, mustGroup(t, w, 2), i, i, 1, 100)
				appendEntries(t, mustGroup(t, w, 1), i, i, 1, 100)
			}
			if c.close {
				if err := w.Close(); err != nil {
					t.Fatal(err)
				}
			}
			c.corrupt(t, fs, w)
			for range 2 { // a second recovery must have the same result
				fs = fs.Crash(vfs.LoseNothing)
				w, err := OpenWAL(fs, "/wal", o)
				if err != nil {
					t.Fatal(err)
				}
				for gid := uint64(1); gid <= 2; gid++ {
					g, err := w.Group(gid)
					if wantDamaged := strings.Contains(c.damagedGroups, fmt.Sprint(gid)); wantDamaged != errors.Is(err, ErrDamaged) {
						t.Fatalf("group %d: %v", gid, err)
					}
					if err == nil && gid == 1 && len(logContents(t, g)) != c.want {
						t.Errorf("group 1 has %v, want %d", logContents(t, g), c.want)
					}
				}
				w.Close()
			}
		})
	}
}

// corruptRecord overwrites the byte at offset off of an entry's record.
func corruptRecord(t *testing.T, fs *vfs.Mem, w *WAL, gid, index uint64, off int64) {
	t.Helper()
	r, ok := w.groups[gid].findRef(index)
	if !ok {
		t.Fatal("no such entry")
	}
	overwriteFile(t, fs, r.file.path, int64(r.off)+off, "\xa5")
}

func overwriteFile(t *testing.T, fs *vfs.Mem, path string, off int64, s string) {
	t.Helper()
	f, err := fs.Edit(path)
	if err != nil {
		f, err = fs.Create(path)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte(s), off); err != nil {
		t.Fatal(err)
	}
}

func TestGetLogDetectsCorruption(t *testing.T) {
	fs := vfs.NewMem()
	o := walOptions(t)
	o.CacheBytes = -1
	w := openWAL(t, fs, o)
	defer w.Close()
	g := mustGroup(t, w, 1)
	appendEntries(t, g, 1, 3, 1, 100)
	corruptRecord(t, fs, w, 1, 2, recordHeaderBytes+10)
	var l raft.Log
	if err := g.GetLog(2, &l); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), w.file.path) {
		t.Errorf("GetLog = %v, want ErrDamaged with the file's path", err)
	}
	if err := g.GetLog(3, &l); err != nil {
		t.Error(err)
	}
}

func TestGetHeadReturnsDataOnlyForConfiguration(t *testing.T) {
	w := openWAL(t, vfs.NewMem(), walOptions(t))
	defer w.Close()
	g := mustGroup(t, w, 1)
	for i, l := range []*raft.Log{
		{Index: 1, Term: 2, Type: raft.LogConfiguration, Data: []byte("members")},
		{Index: 2, Term: 3, Type: raft.LogCommand, Data: []byte("message")},
	} {
		if err := g.StoreLog(l); err != nil {
			t.Fatal(err)
		}
		var got raft.Log
		if err := g.GetHead(l.Index, &got); err != nil {
			t.Fatal(err)
		}
		if got.Index != l.Index || got.Term != l.Term || got.Type != l.Type || (len(got.Data) > 0) != (i == 0) {
			t.Errorf("GetHead of %v = %v", l, got)
		}
	}
	if err := g.GetHead(3, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("GetHead of a missing entry = %v, want ErrLogNotFound", err)
	}
}

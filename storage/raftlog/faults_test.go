package raftlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"warren/internal/longtest"
	"warren/internal/testwait"
	"warren/storage/vfs"
)

// faultScenario is a sequence of WAL operations in which one file system call fails.
type faultScenario struct {
	name    string
	prepare func(t *testing.T) *vfs.Mem
	// do runs the scenario. fatal reports whether Options.Fatal was called.
	do func(t *testing.T, wl *workload, fatal func() bool)
}

// newUsedWAL returns a file system with a WAL that has served a random workload.
func newUsedWAL(t *testing.T) *vfs.Mem {
	t.Helper()
	fs := vfs.NewMem()
	wl := newWorkload(5, openWAL(t, fs, quietOptions(t)))
	for range 25 {
		if !wl.step(t) {
			t.Fatal("a request failed")
		}
	}
	if err := wl.w.Close(); err != nil {
		t.Fatal(err)
	}
	return fs
}

// drop drops a group's log, and stores an entry in the new one.
func (wl *workload) drop(t *testing.T, gid uint64) {
	c, m := wl.clients[gid], wl.models[gid]
	wl.mu.Lock()
	m.pending = append(m.pending, nil)
	wl.mu.Unlock()
	if _, err := wl.w.Drop(gid); err != nil {
		return
	}
	wl.mu.Lock()
	m.acked, m.pending, m.damaged = nil, nil, false
	wl.mu.Unlock()
	c.entries = nil
	c.step(t)
}

var faultScenarios = []faultScenario{{
	name:    "store and delete",
	prepare: newUsedWAL,
	do: func(t *testing.T, wl *workload, fatal func() bool) {
		for n := 0; n < 25 && !fatal(); n++ {
			wl.step(t)
		}
	},
}, {
	name:    "drop",
	prepare: newUsedWAL,
	do:      func(t *testing.T, wl *workload, _ func() bool) { wl.drop(t, 1) },
}, {
	name: "drop corrupt group",
	prepare: func(t *testing.T) *vfs.Mem {
		return newCorruptWAL(t, quietOptions(t), func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, recordHeaderBytes+50) })
	},
	do: func(t *testing.T, wl *workload, _ func() bool) { wl.drop(t, 1) },
}, {
	name: "drop with all groups corrupt",
	prepare: func(t *testing.T) *vfs.Mem {
		return newCorruptWAL(t, quietOptions(t), func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, 24) })
	},
	do: func(t *testing.T, wl *workload, _ func() bool) { wl.drop(t, 1) },
}}

// Each file system call fails once, including those of the recycler and of Close, with no, partial or full
// effect. The error must be fatal, or the log must continue and release its files. After a crash the
// acknowledged entries must be intact, and no descriptor or file may be leaked.
func TestFaultInjectionKeepsAckedEntries(t *testing.T) {
	stride := 1
	if !longtest.Enabled() {
		stride = 17
	}
	broken := errors.New("broken")
	for _, sc := range faultScenarios {
		t.Run(sc.name, func(t *testing.T) {
			initial := sc.prepare(t)
			for kind, failure := range []error{
				broken, &vfs.PartialFailure{Err: broken}, &vfs.LateFailure{Err: broken},
				&vfs.LateFailure{Err: fmt.Errorf("write: %w", syscall.ENOSPC)}, &vfs.PartialFailure{Err: fmt.Errorf("write: %w", syscall.ENOSPC)},
			} {
				for at := 3 * kind * (stride - 1) / 16; sc.runWithFault(t, initial.Crash(vfs.LoseNothing), at, failure); at += stride {
				}
			}
		})
	}
}

// runWithFault fails the file system call with the number failAt, and reports whether that call was reached.
func (sc *faultScenario) runWithFault(t *testing.T, fs *vfs.Mem, failAt int, failure error) bool {
	t.Helper()
	o := quietOptions(t)
	o.Known = []uint64{0, 1, 2}
	var calls, fatalCalls atomic.Int64
	o.Fatal = func(error) { fatalCalls.Add(1) }
	fatal := func() bool { return fatalCalls.Load() > 0 }
	wl := newWorkload(uint64(failAt), openWAL(t, fs, o))
	wl.loadModels(t)
	var fault atomic.Value
	fs.Inject(func(op vfs.Op, name string) error {
		if calls.Add(1) != int64(failAt)+1 {
			return nil
		}
		fault.Store(fmt.Sprintf("call %d, %s %s, returns %v", failAt, op, name, failure))
		return failure
	})
	defer func() {
		if t.Failed() {
			t.Log(fault.Load(), "; fatal:", fatal())
		}
	}()
	sc.do(t, wl, fatal)
	if !fatal() {
		wl.wantFilesReleased(t, fatal)
	}
	_ = wl.w.Close()
	fs.Inject(nil)
	if fs.OpenFiles() != 0 {
		t.Fatalf("%d files stay open", fs.OpenFiles())
	}
	r := rand.New(rand.NewPCG(uint64(failAt), 9))
	for _, crashed := range []*vfs.Mem{fs.Crash(vfs.LoseAll), fs.Crash(vfs.LoseHalf), fs.Crash(vfs.LoseNothing), fs.CrashTorn(r), fs.CrashTorn(r)} {
		wl.wantCleanRecovery(t, crashed)
	}
	return fault.Load() != nil
}

// loadModels initializes the models from the WAL. The model of a corrupt group is empty.
func (wl *workload) loadModels(t *testing.T) {
	t.Helper()
	for gid, m := range wl.models {
		g, err := wl.w.Group(gid)
		if m.damaged = err != nil; err == nil {
			m.acked = logContents(t, g)
		}
	}
	wl.resyncModels(t)
}

// wantFilesReleased deletes all entries, and waits until the old files are released.
func (wl *workload) wantFilesReleased(t *testing.T, fatal func() bool) {
	t.Helper()
	testwait.For(t, "files to be released", func() bool {
		for _, c := range wl.clients {
			if c.deleteAll(t); fatal() {
				return true
			}
		}
		return wl.w.Stats().Files <= 2
	})
}

// deleteAll stores an entry, and then deletes the whole log.
func (c *groupClient) deleteAll(t *testing.T) {
	g, err := c.p.w.Group(c.gid)
	if err != nil {
		c.p.drop(t, c.gid) // the first drop failed on a full disk
		return
	}
	m := c.p.models[c.gid]
	l := testEntry(c.nextIndex(), c.term, 10)
	after := append(slices.Clip(c.entries), l)
	send := func(want []string, do func() error) bool {
		c.p.mu.Lock()
		defer c.p.mu.Unlock()
		m.pending = append(m.pending, want)
		if do() != nil {
			return false
		}
		m.acked, m.pending = want, nil
		return true
	}
	if !send(describeAll(after), func() error { return g.StoreLog(l) }) {
		return
	}
	c.entries = after
	if send(nil, func() error { return g.DeleteRange(after[0].Index, l.Index) }) {
		c.entries = nil
	}
}

// wantCleanRecovery recovers fs twice, and checks for leaked files.
func (wl *workload) wantCleanRecovery(t *testing.T, fs *vfs.Mem) {
	t.Helper()
	for range 2 {
		if wl.checkRecovery(t, "after a crash", fs); t.Failed() {
			t.FailNow()
		}
		w := openWAL(t, fs, quietOptions(t))
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		names, err := fs.List("/wal")
		if err != nil || fs.OpenFiles() != 0 {
			t.Fatalf("%d files stay open, %v", fs.OpenFiles(), err)
		}
		spares := 0
		for _, name := range names {
			if strings.HasSuffix(name, spareSuffix) {
				spares++
			}
		}
		if files := w.Stats().Files; spares > sparesMax || len(names) != files+spares {
			t.Fatalf("directory has %v, but %d files are in use", names, files)
		}
	}
}

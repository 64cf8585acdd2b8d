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

	"warren/storage/vfs"
)

// faultScenario is something that a WAL does, one call of which fails.
type faultScenario struct {
	name    string
	prepare func(t *testing.T) *vfs.Mem
	// do is on the way of a process that ends when fatal says so.
	do func(t *testing.T, p *workload, fatal func() bool)
}

// newUsedWAL is a log that has been written to for a while.
func newUsedWAL(t *testing.T) *vfs.Mem {
	t.Helper()
	fs := vfs.NewMem()
	p := newWorkload(5, openWAL(t, fs, quietOptions(t)))
	for range 25 {
		if !p.step(t) {
			t.Fatal("a request failed")
		}
	}
	if err := p.w.Close(); err != nil {
		t.Fatal(err)
	}
	return fs
}

// drop drops the log of a group, and stores an entry in the new one.
func (p *workload) drop(t *testing.T, gid uint64) {
	c, m := p.clients[gid], p.models[gid]
	p.mu.Lock()
	m.pending = append(m.pending, nil)
	p.mu.Unlock()
	if _, err := p.w.Drop(gid); err != nil {
		return
	}
	p.mu.Lock()
	m.acked, m.pending, m.damaged = nil, nil, false
	p.mu.Unlock()
	c.entries = nil
	c.step(t)
}

var faultScenarios = []faultScenario{{
	name:    "entries are stored and deleted",
	prepare: newUsedWAL,
	do: func(t *testing.T, p *workload, fatal func() bool) {
		for n := 0; n < 25 && !fatal(); n++ {
			p.step(t)
		}
	},
}, {
	name:    "a group is dropped",
	prepare: newUsedWAL,
	do:      func(t *testing.T, p *workload, _ func() bool) { p.drop(t, 1) },
}, {
	name: "a damaged group is dropped",
	prepare: func(t *testing.T) *vfs.Mem {
		return newCorruptWAL(t, quietOptions(t), func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, recordHead+50) })
	},
	do: func(t *testing.T, p *workload, _ func() bool) { p.drop(t, 1) },
}, {
	name: "one of the groups that are all damaged is dropped",
	prepare: func(t *testing.T) *vfs.Mem {
		return newCorruptWAL(t, quietOptions(t), func(t *testing.T, fs *vfs.Mem, w *WAL) { corruptRecord(t, fs, w, 1, 3, 24) })
	},
	do: func(t *testing.T, p *workload, _ func() bool) { p.drop(t, 1) },
}}

// Each call fails once, also those of the keeper and of Close: nothing of it is
// done, half of it, or all of it. The process ends for that, or the log goes on
// and lets its files go. What was answered for is there after a crash, and
// nothing else; no file stays open, and none that nobody needs stays for good.
func TestFaultInjectionKeepsAckedEntries(t *testing.T) {
	stride := 1
	if testing.Short() {
		stride = 17
	}
	broken := errors.New("broken")
	for _, run := range faultScenarios {
		t.Run(run.name, func(t *testing.T) {
			initial := run.prepare(t)
			for kind, failure := range []error{
				broken, &vfs.HalfDone{Err: broken}, &vfs.Done{Err: broken},
				&vfs.Done{Err: fmt.Errorf("write: %w", syscall.ENOSPC)}, &vfs.HalfDone{Err: fmt.Errorf("write: %w", syscall.ENOSPC)},
			} {
				for at := 3 * kind * (stride - 1) / 16; run.runWithFault(t, initial.Crash(vfs.LoseNothing), at, failure); at += stride {
				}
			}
		})
	}
}

// runWithFault has one call fail; false if there are not so many.
func (run *faultScenario) runWithFault(t *testing.T, fs *vfs.Mem, at int, failure error) bool {
	t.Helper()
	o := quietOptions(t)
	o.Known = []uint64{0, 1, 2}
	var calls, fatalCalls atomic.Int64
	o.Fatal = func(error) { fatalCalls.Add(1) }
	fatal := func() bool { return fatalCalls.Load() > 0 }
	p := newWorkload(uint64(at), openWAL(t, fs, o))
	p.loadModels(t)
	var fault atomic.Value
	fs.Inject(func(op vfs.Op, name string) error {
		if calls.Add(1) != int64(at)+1 {
			return nil
		}
		fault.Store(fmt.Sprintf("call %d, %s %s, answers: %v", at, op, name, failure))
		return failure
	})
	defer func() {
		if t.Failed() {
			t.Log(fault.Load(), "; the process ends:", fatal())
		}
	}()
	run.do(t, p, fatal)
	if !fatal() {
		p.wantFilesReleased(t, fatal)
	}
	_ = p.w.Close()
	fs.Inject(nil)
	if fs.Held() != 0 {
		t.Fatalf("%d files stay open", fs.Held())
	}
	r := rand.New(rand.NewPCG(uint64(at), 9))
	for _, crashed := range []*vfs.Mem{fs.Crash(vfs.LoseAll), fs.Crash(vfs.LoseHalf), fs.Crash(vfs.LoseNothing), fs.CrashTorn(r), fs.CrashTorn(r)} {
		p.wantCleanRecovery(t, crashed)
	}
	return fault.Load() != nil
}

// loadModels takes what is there for sure; of a damaged group nothing is.
func (p *workload) loadModels(t *testing.T) {
	t.Helper()
	for gid, m := range p.models {
		g, err := p.w.Group(gid)
		if m.damaged = err != nil; err == nil {
			m.acked = contents(t, g)
		}
	}
	p.resyncModels(t)
}

// wantFilesReleased deletes all there is, and waits until files go.
func (p *workload) wantFilesReleased(t *testing.T, fatal func() bool) {
	t.Helper()
	eventually(t, func() bool {
		for _, c := range p.clients {
			if c.deleteAll(t); fatal() {
				return true
			}
		}
		return p.w.Stats().Files <= 2
	})
}

// deleteAll stores an entry, and deletes it and all before it.
func (c *client) deleteAll(t *testing.T) {
	g, err := c.p.w.Group(c.gid)
	if err != nil {
		c.p.drop(t, c.gid) // a full disk has refused it
		return
	}
	m := c.p.models[c.gid]
	l := entry(c.nextIndex(), c.term, 10)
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

// wantCleanRecovery opens what a crash has left, twice, and looks for waste.
func (p *workload) wantCleanRecovery(t *testing.T, fs *vfs.Mem) {
	t.Helper()
	for range 2 {
		if p.check(t, "after a crash", fs); t.Failed() {
			t.FailNow()
		}
		w := openWAL(t, fs, quietOptions(t))
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		names, err := fs.List("/wal")
		if err != nil || fs.Held() != 0 {
			t.Fatalf("%d files stay open, %v", fs.Held(), err)
		}
		spares := 0
		for _, name := range names {
			if strings.HasSuffix(name, spareSuffix) {
				spares++
			}
		}
		if files := w.Stats().Files; spares > sparesMax || len(names) != files+spares {
			t.Fatalf("there is %v, of %d files in use", names, files)
		}
	}
}

package raftlog

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"warren/internal/longtest"
	"warren/internal/testwait"
	"warren/storage/vfs"
)

// logModel is the expected content of a log.
type logModel struct {
	acked []string
	// pending has the content after each unacknowledged request, which may have taken effect.
	pending [][]string
	damaged bool // Group must report corruption until the log is dropped
}

// workload drives a WAL with random requests, and tracks the expected contents in models.
type workload struct {
	r       *rand.Rand
	w       *WAL
	mu      sync.Mutex // guards models against the injector
	models  map[uint64]*logModel
	clients []*groupClient
}

// groupClient writes one group's log, as Raft would.
type groupClient struct {
	p       *workload
	gid     uint64
	r       *rand.Rand
	entries []*raft.Log // the log's current contents
	term    uint64
}

const workloadGroups = 3

func newWorkload(seed uint64, w *WAL) *workload {
	wl := &workload{r: rand.New(rand.NewPCG(seed, 7)), w: w, models: map[uint64]*logModel{}}
	for gid := range uint64(workloadGroups) {
		wl.models[gid] = &logModel{}
		wl.clients = append(wl.clients, &groupClient{p: wl, gid: gid, r: rand.New(rand.NewPCG(seed, 100+gid)), term: 1})
	}
	return wl
}

func describeAll(logs []*raft.Log) (out []string) {
	for _, l := range logs {
		out = append(out, describeEntry(l))
	}
	return out
}

func (wl *workload) step(t *testing.T) bool {
	return wl.clients[wl.r.IntN(len(wl.clients))].step(t)
}

func (wl *workload) run(t *testing.T, steps int) {
	var wg sync.WaitGroup
	for _, c := range wl.clients {
		wg.Go(func() {
			for range steps {
				if !c.step(t) {
					t.Error("a request failed")
					return
				}
			}
		})
	}
	wg.Wait()
}

// step sends one random request, and reports whether it succeeded.
func (c *groupClient) step(t *testing.T) bool {
	g, err := c.p.w.Group(c.gid)
	if err != nil {
		t.Error(err)
		return false
	}
	entries, next := c.entries, c.nextIndex()
	var do func() error
	var wantEntries []*raft.Log
	switch n := c.r.IntN(10); {
	case n < 7 || len(entries) == 0:
		if len(entries) > 0 && c.r.IntN(20) == 0 {
			next += c.r.Uint64N(5) // a snapshot was installed
		}
		if len(entries) > 0 && next > entries[len(entries)-1].Index+1 {
			entries = nil
		}
		var logs []*raft.Log
		for range 1 + c.r.IntN(3) {
			l := testEntry(next, c.term, c.r.IntN(700))
			next++
			logs = append(logs, l)
		}
		wantEntries = slices.Concat(entries, logs)
		do = func() error { return g.StoreLogs(logs) }
	case n < 9:
		cut := c.r.IntN(len(entries)) + 1
		wantEntries = entries[cut:]
		do = func() error { return g.DeleteRange(entries[0].Index, entries[cut-1].Index) }
	default:
		cut := c.r.IntN(len(entries))
		wantEntries = entries[:cut]
		c.term++
		do = func() error { return g.DeleteRange(entries[cut].Index, entries[len(entries)-1].Index) }
	}
	m, want := c.p.models[c.gid], describeAll(wantEntries)
	c.p.mu.Lock()
	m.pending = append(m.pending, want)
	c.p.mu.Unlock()
	if do() != nil {
		return false
	}
	c.p.mu.Lock()
	m.acked, m.pending = want, nil
	c.p.mu.Unlock()
	c.entries = wantEntries
	return true
}

func (c *groupClient) nextIndex() uint64 {
	if len(c.entries) == 0 {
		return 1 + c.r.Uint64N(1000)
	}
	return c.entries[len(c.entries)-1].Index + 1
}

// checkRecovery recovers fs and compares each log with its model. An unacknowledged batch may be partly
// present.
func (wl *workload) checkRecovery(t *testing.T, what string, fs *vfs.Mem) {
	t.Helper()
	if t.Failed() {
		return // report only the first failure
	}
	w, err := OpenWAL(fs, "/wal", quietOptions(t))
	if err != nil {
		t.Errorf("%s: %v", what, err)
		return
	}
	defer w.Close()
	for gid, m := range wl.models {
		g, err := w.Group(gid)
		if m.damaged && errors.Is(err, ErrDamaged) {
			continue
		}
		if err != nil || m.damaged && len(m.pending) == 0 {
			t.Errorf("%s: group %d: %v", what, gid, err)
			return
		}
		if got := logContents(t, g); !m.allows(got) {
			t.Errorf("%s: group %d has\n%v\nwant\n%v\nor a result of the pending requests\n%v", what, gid, got, m.acked, m.pending)
		}
	}
}

// allows reports whether got is the acknowledged content, or the full or partial result of a pending request.
func (m *logModel) allows(got []string) bool {
	return slices.Equal(got, m.acked) || slices.ContainsFunc(m.pending, func(target []string) bool { return m.isPartialResult(got, target) })
}

// isPartialResult reports whether got is target, a partial append, or an append that restarts the log and has
// already dropped the old entries.
func (m *logModel) isPartialResult(got, target []string) bool {
	if slices.Equal(got, target) {
		return true
	}
	if len(got) <= len(target) && slices.Equal(got, target[:len(got)]) {
		appended := len(target) > len(m.acked) && slices.Equal(m.acked, target[:len(m.acked)])
		restarted := len(m.acked) > 0 && len(target) > 0 && target[0] != m.acked[0] && !slices.Contains(m.acked, target[0])
		return restarted || appended && len(got) >= len(m.acked)
	}
	return false
}

func quietOptions(t testing.TB) Options {
	o := walOptions(t)
	o.CacheBytes = -1
	o.Log = slog.New(slog.DiscardHandler)
	return o
}

// runWithCrashChecks runs a workload on a new file system, and checks crash recovery before each operation.
func runWithCrashChecks(t *testing.T, seed uint64, steps func(wl *workload)) {
	t.Helper()
	fs := vfs.NewMem()
	wl := newWorkload(seed, openWAL(t, fs, quietOptions(t)))
	tornRand := rand.New(rand.NewPCG(seed, 9))
	fs.Inject(func(op vfs.Op, name string) error {
		wl.checkCrashes(t, fs, tornRand, op, name)
		return nil
	})
	for range 3 {
		steps(wl)
		if err := wl.w.Close(); err != nil {
			t.Fatal(err)
		}
		wl.w = openWAL(t, fs, quietOptions(t))
	}
	if err := wl.w.Close(); err != nil {
		t.Fatal(err)
	}
}

// checkCrashes checks recovery from each kind of crash at this point.
func (wl *workload) checkCrashes(t *testing.T, fs *vfs.Mem, tornRand *rand.Rand, op vfs.Op, name string) {
	if op == vfs.OpRead || op == vfs.OpList || op == vfs.OpOpen || op == vfs.OpSize || op == vfs.OpClose {
		return
	}
	wl.mu.Lock()
	defer wl.mu.Unlock()
	for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseHalf, vfs.LoseNothing} {
		wl.checkRecovery(t, fmt.Sprintf("before %s %s, loss %d", op, name, loss), fs.Crash(loss))
	}
	for range 2 {
		crashed := fs.CrashTorn(tornRand)
		wl.checkRecovery(t, fmt.Sprintf("before %s %s, torn", op, name), crashed)
		wl.checkRecovery(t, "after a second torn crash", crashed.CrashTorn(tornRand))
	}
}

// runWithCrashChecksOnFullDisk is runWithCrashChecks on a disk that is intermittently full.
func runWithCrashChecksOnFullDisk(t *testing.T, seed uint64, steps int) {
	t.Helper()
	d := newFullDisk()
	o := quietOptions(t)
	o.Fatal = func(error) {} // the reserved space may be too small for the replacement of a deleted suffix
	wl := newWorkload(seed, openWAL(t, d, o))
	tornRand := rand.New(rand.NewPCG(seed, 9))
	d.Inject(func(op vfs.Op, name string) error {
		wl.checkCrashes(t, d.Mem, tornRand, op, name)
		if d.full.Load() && (op == vfs.OpAllocate || op == vfs.OpCreate || op == vfs.OpWrite && seed%2 == 0) {
			return syscall.ENOSPC
		}
		return nil
	})
	for range 4 {
		for range steps {
			d.full.Store(wl.r.IntN(3) > 0 && d.full.Load() || wl.r.IntN(20) == 0)
			wl.step(t)
		}
		d.full.Store(false)
		if err := wl.w.Close(); err != nil && wl.w.writeErr == nil {
			t.Fatal(err)
		}
		wl.w = openWAL(t, d, o)
		wl.resyncModels(t)
	}
	if err := wl.w.Close(); err != nil {
		t.Fatal(err)
	}
}

// resyncModels checks the logs after a restart, and makes their contents the acknowledged state.
func (wl *workload) resyncModels(t *testing.T) {
	t.Helper()
	for _, c := range wl.clients {
		m := wl.models[c.gid]
		if m.damaged {
			continue
		}
		g := mustGroup(t, wl.w, c.gid)
		got := logContents(t, g)
		if !m.allows(got) {
			t.Fatalf("group %d has\n%v\nwant\n%v\nor a result of the pending requests\n%v", c.gid, got, m.acked, m.pending)
		}
		first, _ := g.FirstIndex()
		c.entries = nil
		for i := range got {
			var l raft.Log
			if err := g.GetLog(first+uint64(i), &l); err != nil {
				t.Fatal(err)
			}
			c.entries = append(c.entries, &l)
		}
		wl.mu.Lock()
		m.acked, m.pending = got, nil
		wl.mu.Unlock()
	}
}

func TestCrashOnFullDiskKeepsAckedEntries(t *testing.T) {
	seeds, steps := uint64(3), 40
	if !longtest.Enabled() {
		seeds, steps = 2, 12
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runWithCrashChecksOnFullDisk(t, seed, steps) })
	}
}

// A crash at any point keeps all acknowledged writes, and adds nothing that was not requested.
func TestCrashKeepsAckedEntries(t *testing.T) {
	seeds, steps := uint64(3), 40
	if !longtest.Enabled() {
		seeds, steps = 1, 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runWithCrashChecks(t, seed, func(wl *workload) {
				for range steps {
					if !wl.step(t) {
						t.Fatal("a request failed")
					}
				}
			})
		})
		t.Run(fmt.Sprint(seed, " concurrent"), func(t *testing.T) {
			runWithCrashChecks(t, seed, func(wl *workload) { wl.run(t, steps/3) })
		})
	}
}

// Each file system operation fails once. Either the error is fatal or only the request fails; in both cases
// acknowledged writes survive.
func TestIOErrorKeepsAckedEntries(t *testing.T) {
	for _, failure := range []error{
		errors.New("broken"), fmt.Errorf("write: %w", syscall.ENOSPC),
		&vfs.PartialFailure{Err: errors.New("broken")}, &vfs.PartialFailure{Err: syscall.ENOSPC},
	} {
		injected := true
		for failAt := 0; injected; failAt++ {
			injected = false
			fs := vfs.NewMem()
			if err := errors.Join(fs.MkdirAll("/wal"), fs.SyncDir("/")); err != nil {
				t.Fatal(err)
			}
			o := quietOptions(t)
			fatalCalls := 0
			var mu sync.Mutex
			o.Fatal = func(error) { mu.Lock(); defer mu.Unlock(); fatalCalls++ }
			calls := 0
			fs.Inject(func(vfs.Op, string) error {
				mu.Lock()
				defer mu.Unlock()
				calls++
				if calls-1 == failAt {
					injected = true
					return failure
				}
				return nil
			})
			w, err := OpenWAL(fs, "/wal", o)
			if err != nil {
				continue
			}
			wl := newWorkload(3, w)
			for range 60 {
				if !wl.step(t) && fatalCalls > 0 {
					break
				}
			}
			fs.Inject(nil)
			for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseNothing} {
				wl.checkRecovery(t, fmt.Sprintf("call %d failed with %v, loss %d", failAt, failure, loss), fs.Crash(loss))
			}
			if err := w.Close(); err != nil && fatalCalls == 0 {
				t.Fatalf("call %d: %v", failAt, err)
			}
		}
	}
}

// Each operation of a recovery fails once. The next recovery finds all entries, even after another power
// failure.
func TestIOErrorDuringRecoveryKeepsEntries(t *testing.T) {
	seeds := uint64(4)
	if !longtest.Enabled() {
		seeds = 1
	}
	for seed := range seeds {
		fs := vfs.NewMem()
		wl := newWorkload(seed, openWAL(t, fs, quietOptions(t)))
		for range 40 {
			if !wl.step(t) {
				t.Fatal("a request failed")
			}
		}
		tornRand := rand.New(rand.NewPCG(seed, 9))
		for _, failure := range []error{
			errors.New("broken"), &vfs.PartialFailure{Err: errors.New("broken")}, &vfs.PartialFailure{Err: syscall.ENOSPC}, &vfs.LateFailure{Err: errors.New("broken")},
		} {
			for failAt, injected := 0, true; injected && !t.Failed(); failAt++ {
				injected = false
				crashed, calls := fs.CrashTorn(tornRand), 0
				var mu sync.Mutex // the recycler also calls the injector once the WAL is open
				crashed.Inject(func(vfs.Op, string) error {
					mu.Lock()
					defer mu.Unlock()
					if calls++; calls-1 != failAt {
						return nil
					}
					injected = true
					return failure
				})
				o := quietOptions(t)
				o.Fatal = func(error) {}
				w, err := OpenWAL(crashed, "/wal", o)
				if err == nil {
					_ = w.Close()
				}
				crashed.Inject(nil)
				if crashed.OpenFiles() != 0 {
					t.Fatalf("call %d failed with %v: %d files stay open", failAt, failure, crashed.OpenFiles())
				}
				for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseHalf, vfs.LoseNothing} {
					wl.checkRecovery(t, fmt.Sprintf("call %d failed with %v, loss %d", failAt, failure, loss), crashed.Crash(loss))
				}
				wl.checkRecovery(t, fmt.Sprintf("call %d failed with %v, torn", failAt, failure), crashed.CrashTorn(tornRand))
			}
		}
	}
}

// After a bit flip, a group either has all its entries or reports corruption.
func TestWALBitFlipDetectedOrHarmless(t *testing.T) {
	fs := vfs.NewMem()
	w := openWAL(t, fs, quietOptions(t))
	wl := newWorkload(11, w)
	for range 80 {
		if !wl.step(t) {
			t.Fatal("a request failed")
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(1, 1))
	detected := 0
	flips, minDetected := 3000, 100
	if !longtest.Enabled() {
		flips, minDetected = 400, 10
	}
	for range flips {
		c := fs.Crash(vfs.LoseNothing)
		names, err := c.List("/wal")
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Join("/wal", names[r.IntN(len(names))])
		off, bit := flipRandomBit(t, c, name, r)
		w, err := OpenWAL(c, "/wal", quietOptions(t))
		if err != nil {
			t.Fatal(err)
		}
		for gid, m := range wl.models {
			g, err := w.Group(gid)
			if err != nil {
				if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
					t.Fatalf("%s at %d: %v", name, off, err)
				}
				detected++
				continue
			}
			if got := logContents(t, g); !slices.Equal(got, m.acked) {
				t.Fatalf("%s at %d, bit %d: group %d has\n%v\nwant\n%v", name, off, bit, gid, got, m.acked)
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		reopened, err := OpenWAL(c, "/wal", quietOptions(t))
		if err != nil {
			t.Fatal(err)
		}
		if err := reopened.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if detected < minDetected {
		t.Errorf("corruption detected only %d times", detected)
	}
}

func flipRandomBit(t *testing.T, fs vfs.FS, name string, r *rand.Rand) (off int64, bit int) {
	t.Helper()
	f, err := fs.Edit(name)
	if err != nil {
		t.Fatal(err)
	}
	size, err := f.Size()
	if err != nil {
		t.Fatal(err)
	}
	off, bit = r.Int64N(size), r.IntN(8)
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, off); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1 << bit
	if _, err := f.WriteAt(b, off); err != nil {
		t.Fatal(err)
	}
	return off, bit
}

// A killed process leaves unsynced writes in the page cache. Entries that the next process recovers from them
// must survive a power failure.
func TestRecoverySyncsRecoveredEntries(t *testing.T) {
	fs := vfs.NewMem()
	o := quietOptions(t)
	o.Fatal = func(error) {}
	w := openWAL(t, fs, o)
	appendEntries(t, mustGroup(t, w, 1), 1, 3, 1, 100)
	fs.Inject(func(op vfs.Op, _ string) error {
		if op == vfs.OpSync {
			return errors.New("killed")
		}
		return nil
	})
	if err := mustGroup(t, w, 1).StoreLog(testEntry(4, 1, 100)); err == nil {
		t.Fatal("entry acknowledged without a sync")
	}
	var l raft.Log
	if err := mustGroup(t, w, 1).GetLog(4, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("entry visible without a sync: %v", err)
	}
	fs.Inject(nil)
	if err := mustGroup(t, w, 1).StoreLog(testEntry(4, 1, 100)); err == nil {
		t.Error("StoreLog succeeded after a failed sync")
	}
	if err := w.Close(); err == nil { // also stops the recycler before the next WAL is opened
		t.Error("Close succeeded after a failed sync")
	}
	w = openWAL(t, fs, quietOptions(t))
	want := logContents(t, mustGroup(t, w, 1))
	if len(want) != 4 {
		t.Errorf("recovered %v, want 4 entries", want)
	}
	crashed := openWAL(t, fs.Crash(vfs.LoseAll), quietOptions(t))
	if got := logContents(t, mustGroup(t, crashed, 1)); !slices.Equal(got, want) {
		t.Errorf("after a power cut: got %v, want %v", got, want)
	}
	crashed.Close()
	w.Close()
}

// A queued rewrite must not restore an entry that the preceding write deleted.
func TestRewriteSkipsDeletedEntry(t *testing.T) {
	fs := vfs.NewMem()
	w := openWAL(t, fs, quietOptions(t))
	g := mustGroup(t, w, 1)
	appendEntries(t, g, 1, 4, 1, 100)
	rewrite := liveEntry{log: *testEntry(2, 1, 100)}
	rewrite.oldRef, _ = g.findRef(2)
	syncStarted, releaseSync := make(chan struct{}), make(chan struct{})
	onNextSync(fs, w, func() error { close(syncStarted); <-releaseSync; return nil })
	var wg sync.WaitGroup
	wg.Go(func() { appendEntries(t, g, 5, 5, 1, 10) })
	<-syncStarted
	queued := func(n int) func() bool {
		return func() bool { w.mu.Lock(); defer w.mu.Unlock(); return len(w.queue) == n }
	}
	wg.Go(func() {
		if err := g.DeleteRange(1, 3); err != nil {
			t.Error(err)
		}
	})
	testwait.For(t, "one queued request", queued(1))
	wg.Go(func() {
		if err := w.submit(&request{group: g, op: opRewrite, rewrites: []liveEntry{rewrite}}, false); err != nil {
			t.Error(err)
		}
	})
	testwait.For(t, "two queued requests", queued(2))
	close(releaseSync)
	wg.Wait()
	want := logContents(t, g)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWAL(t, fs, quietOptions(t))
	defer w.Close()
	if got := logContents(t, mustGroup(t, w, 1)); !slices.Equal(got, want) || len(got) != 2 {
		t.Errorf("got %v, want %v", got, want)
	}
}

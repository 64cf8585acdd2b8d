package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"path"
	"testing"

	"warren/internal/longtest"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// logOp is a put or a drop in a simulated log.
type logOp struct {
	isPut          bool
	q, first, last uint64
}

func (l *logOp) apply(s *Store) {
	if l.isPut {
		s.Put(l.q, l.first, uint8(l.first), 0, int64(l.first), testBody(l.q, l.first, int(l.first*7%90)+20))
	} else {
		s.Drop(l.q, l.first, l.last)
	}
}

func (l *logOp) applyTo(m model) {
	if l.isPut {
		m.put(l.q, l.first, Record{Flags: uint8(l.first), ExpiryMs: int64(l.first), Body: testBody(l.q, l.first, int(l.first*7%90)+20)})
		return
	}
	for seq := l.first; seq <= l.last; seq++ {
		delete(m[l.q], seq)
	}
}

// randomLog returns a log that produces full chunks, tails, holes and drained queues.
func randomLog() (log []logOp) {
	r := rand.New(rand.NewPCG(3, 4))
	next := [4]uint64{1, 1, 1, 1}
	for range 3500 {
		q := r.Uint64N(3)
		if q == 2 { // this queue drains repeatedly
			log = append(log, logOp{true, q, next[q], next[q]}, logOp{false, q, 1, next[q]})
		} else {
			log = append(log, logOp{true, q, next[q], next[q]})
		}
		if next[q]++; r.IntN(3) == 0 {
			at := 1 + r.Uint64N(next[0])
			log = append(log, logOp{false, 0, at, at + r.Uint64N(3)})
		}
	}
	return log
}

const snapshotsDir = "/groups/1/snapshots"

var discardLogger = slog.New(slog.DiscardHandler)

// replica is a paging store with its snapshots.
type replica struct {
	*fixture
	snapshots *snapshot.Store
	applied   int
}

func newReplica(fs vfs.FS) (*replica, error) {
	rep := &replica{}
	if err := errors.Join(fs.MkdirAll(path.Dir(snapshotsDir)), fs.SyncDir(path.Dir(path.Dir(snapshotsDir))), fs.SyncDir("/")); err != nil {
		return nil, err
	}
	var err error
	if rep.snapshots, err = snapshot.Open(fs, snapshotsDir, 2, discardLogger); err != nil {
		return nil, err
	}
	p := newPager(fs, 32<<10, testIndexOpts, discardLogger)
	p.fileBytes = 48 << 10
	f, err := p.Folder(pagedDir)
	if err != nil {
		return nil, err
	}
	owner := newFakeOwner()
	rep.fixture = &fixture{Store: f.NewStore(owner), fake: owner, pager: p, folder: f}
	return rep, nil
}

func (rep *replica) restore() error {
	list, err := rep.snapshots.List()
	if err != nil || len(list) == 0 {
		return err
	}
	r, err := rep.snapshots.LocalOpen(list[0].ID)
	if err != nil {
		return err
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	s, err := rep.folder.Restore(rep.fake, b, r.Folder())
	if err != nil {
		return err
	}
	rep.Store.Close()
	rep.Store, rep.applied = s, int(list[0].Index)
	return nil
}

// snapshot takes a snapshot. It calls afterCapture between capturing the view and saving it.
func (rep *replica) snapshot(afterCapture func()) error {
	v := rep.View()
	defer v.Release()
	sink, err := rep.snapshots.Create(1, uint64(rep.applied), 1, new(snapshot.Reader).Meta().Configuration, 0, nil)
	if err != nil {
		return err
	}
	afterCapture()
	if err := v.Save(); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	for _, f := range v.Files() {
		if err := sink.(*snapshot.Sink).Link(f.Name, f.Path, f.Bytes, f.ID); err != nil {
			return errors.Join(err, sink.Cancel())
		}
	}
	if _, err := sink.Write(v.AppendTo(nil)); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (rep *replica) applyUpTo(log []logOp, upTo int) {
	for ; rep.applied < upTo; rep.applied++ {
		log[rep.applied].apply(rep.Store)
	}
}

// runLog applies a log while paging out, compacting and taking snapshots. It ignores errors, which may be
// injected into any call.
func (rep *replica) runLog(log []logOp) {
	for step := 1; rep.applied < len(log); step++ {
		rep.applyUpTo(log, min(len(log), rep.applied+len(log)/9))
		switch step % 3 {
		case 0:
			_ = rep.snapshot(func() {
				rep.applyUpTo(log, min(len(log), rep.applied+50))
				rep.pager.pageOutToLimits()
			})
		case 1:
			rep.pager.pageOutToLimits()
		case 2:
			rep.fetch(0, uint64(step)*100)
			rep.pager.retireEmptyFiles()
			rep.pager.compactOneFile()
		}
		rep.pager.removeUnusedFiles()
	}
}

// checkContents compares the store with the result of log.
func (m *replica) checkContents(t fataler, what string, log []logOp) {
	all := model{}
	for i := range log {
		log[i].applyTo(all)
	}
	for q, msgs := range all {
		for seq, want := range msgs {
			got, ok := m.fetch(q, seq)
			if !ok || !bytes.Equal(got.Body, want.Body) || got.ExpiryMs != want.ExpiryMs || got.Flags != want.Flags {
				t.Fatalf("%s: message %d of queue %d is missing or differs (found = %v); damaged: %v", what, seq, q, ok, m.fake.damaged)
			}
		}
		if got := m.Bytes(q); len(msgs) == 0 && got != 0 {
			t.Fatalf("%s: empty queue %d has %d bytes", what, q, got)
		}
	}
	live := 0
	m.Live(func(_, first, last uint64) bool { live += int(last - first + 1); return true })
	for _, msgs := range all {
		live -= len(msgs)
	}
	if live != 0 {
		t.Fatalf("%s: live messages exceed the model by %d", what, live)
	}
}

// checkAfterCrash starts a replica on a crashed file system, replays the log after its newest snapshot, and
// checks the contents.
func checkAfterCrash(t *testing.T, what string, crashed *vfs.Mem, log []logOp) *replica {
	t.Helper()
	rep, err := newReplica(crashed)
	if err == nil {
		err = rep.restore()
	}
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	rep.applyUpTo(log, len(log))
	rep.checkContents(t, what, log)
	return rep
}

func TestCrashLosesNoLoggedMessage(t *testing.T) {
	log, r := randomLog(), rand.New(rand.NewPCG(1, 2))
	fs := vfs.NewMem()
	rep, err := newReplica(fs)
	if err != nil {
		t.Fatal(err)
	}
	crashPoints, snapshots := 0, 0
	fs.Inject(func(op vfs.Op, name string) error {
		if op == vfs.OpRead || op == vfs.OpList || op == vfs.OpOpen {
			return nil // read-only operations
		}
		crashPoints++
		for i, crashed := range []*vfs.Mem{fs.Crash(vfs.LoseAll), fs.Crash(vfs.LoseHalf), fs.Crash(vfs.LoseNothing), fs.CrashTorn(r)} {
			if !longtest.Enabled() && crashPoints%16 != 4*i {
				continue
			}
			what := fmt.Sprintf("crash %d before call %d, %s %s", i, crashPoints, op, name)
			recovered := checkAfterCrash(t, what, crashed, log[:rep.applied])
			if crashPoints%8 != 0 {
				continue
			}
			// The recovered replica must survive another snapshot and crash.
			if err := recovered.snapshot(func() {}); err != nil {
				t.Fatalf("%s: snapshot: %v", what, err)
			}
			checkAfterCrash(t, what+", and again", crashed.Crash(vfs.LoseAll), log[:rep.applied])
		}
		if list, _ := fs.List(snapshotsDir); op == vfs.OpRename {
			snapshots = max(snapshots, len(list))
		}
		return nil
	})
	rep.runLog(log)
	fs.Inject(nil)
	rep.checkContents(t, "without a crash", log)
	if crashPoints < 60 || snapshots < 2 {
		t.Errorf("crash points = %d, snapshots = %d; want at least 60 and 2", crashPoints, snapshots)
	}
}

func TestIOErrorLosesNoLoggedMessage(t *testing.T) {
	log := randomLog()
	for failAt, injected := 0, true; injected; failAt++ {
		injected = false
		fs, calls, what := vfs.NewMem(), 0, ""
		rep, err := newReplica(fs)
		if err != nil {
			t.Fatal(err)
		}
		fs.Inject(func(op vfs.Op, name string) error {
			if calls++; calls-1 != failAt {
				return nil
			}
			injected, what = true, fmt.Sprintf("call %d, %s %s, failed", failAt, op, name)
			return errors.New("broken " + string(op))
		})
		rep.runLog(log)
		fs.Inject(nil)
		if rep.fake.damaged == nil { // a damaged store is usable only after a restart
			rep.checkContents(t, what, log)
			if err := rep.snapshot(func() {}); err != nil { // the next snapshot succeeds
				t.Fatalf("%s: snapshot: %v", what, err)
			}
		}
		checkAfterCrash(t, what, fs.Crash(vfs.LoseAll), log)
		checkAfterCrash(t, what, fs.Crash(vfs.LoseNothing), log)
		if !longtest.Enabled() {
			failAt += 12
		}
	}
}

// A restore that is interrupted by a crash or an error leaves the snapshot intact.
func TestInterruptedRestoreCanBeRepeated(t *testing.T) {
	log, fs := randomLog(), vfs.NewMem()
	rep, err := newReplica(fs)
	if err != nil {
		t.Fatal(err)
	}
	rep.runLog(log)
	for failAt, injected := 0, true; injected; failAt++ {
		restartedFS, calls := fs.Crash(vfs.LoseAll), 0
		injected = false
		harmless := false // the failed call is retried, or its result is not needed
		var crashed *vfs.Mem
		what := ""
		restartedFS.Inject(func(op vfs.Op, name string) error {
			if calls++; calls-1 != failAt {
				return nil
			}
			injected, what, crashed = true, fmt.Sprintf("call %d, %s %s", failAt, op, name), restartedFS.Crash(vfs.LoseNothing)
			harmless = op == vfs.OpClose || op == vfs.OpList || path.Base(name) == "meta.json"
			return errors.New("broken " + string(op))
		})
		if rep, err := newReplica(restartedFS); err == nil {
			if err := rep.restore(); err == nil && injected && !harmless {
				t.Errorf("%s failed, but restore returned no error", what)
			}
			rep.Store.Close()
			rep.pager.removeUnusedFiles()
		}
		restartedFS.Inject(nil)
		checkAfterCrash(t, what, restartedFS, log)
		if crashed != nil {
			checkAfterCrash(t, what, crashed, log)
		}
		if !longtest.Enabled() {
			failAt += 6
		}
	}
}

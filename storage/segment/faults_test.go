package segment

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"warren/storage/vfs"
)

// faultScenario is a sequence of operations in which one file system call fails.
type faultScenario struct {
	name    string
	prepare func(t *testing.T, log []logOp) *vfs.Mem
	do      func(fs vfs.FS, log []logOp) *replica // returns nil if the replica failed to start
}

// close closes the replica and removes its files.
func (m *replica) close() {
	m.fake.Lock()
	m.Store.Close()
	m.fake.Unlock()
	m.folder.Close()
	m.pager.removeUnusedFiles()
	m.pager.dropReads()
	m.pager.removeUnusedFiles()
}

var faultScenarios = []faultScenario{{
	name:    "put, drop and snapshot",
	prepare: func(*testing.T, []logOp) *vfs.Mem { return vfs.NewMem() },
	do: func(fs vfs.FS, log []logOp) *replica {
		m, err := newReplica(fs)
		if err == nil {
			m.runLog(log)
		}
		return m
	},
}, {
	name: "restore",
	prepare: func(t *testing.T, log []logOp) *vfs.Mem {
		fs := vfs.NewMem()
		m, err := newReplica(fs)
		if err != nil {
			t.Fatal(err)
		}
		m.runLog(log)
		m.close()
		return fs
	},
	do: func(fs vfs.FS, log []logOp) *replica {
		m, err := newReplica(fs)
		if err != nil {
			return nil
		}
		if err := m.restore(); err != nil {
			m.close()
			return nil
		}
		m.applyUpTo(log, len(log))
		return m
	},
}}

// Each call fails once, including those of closing, with no, partial or full effect. The running store has
// all logged messages or reports corruption. After a crash it has them all, and no descriptor or file is
// leaked.
func TestFaultInjectionLosesNoMessage(t *testing.T) {
	stride := 1
	if testing.Short() {
		stride = 41
	}
	log := randomLog()[:2400]
	broken := errors.New("broken")
	for _, run := range faultScenarios {
		t.Run(run.name, func(t *testing.T) {
			initial := run.prepare(t, log)
			for kind, failure := range []error{broken, &vfs.PartialFailure{Err: broken}, &vfs.LateFailure{Err: broken}} {
				for at := kind * stride / 3; run.runWithFault(t, initial.Crash(vfs.LoseNothing), log, at, failure); at += stride {
				}
			}
		})
	}
}

// runWithFault fails call number at, and reports whether that call was reached.
func (run *faultScenario) runWithFault(t *testing.T, fs *vfs.Mem, log []logOp, at int, failure error) (hit bool) {
	t.Helper()
	calls, what := 0, ""
	inject := func(op vfs.Op, name string) error {
		if calls++; calls-1 != at {
			return nil
		}
		hit, what = true, fmt.Sprintf("call %d, %s %s, returns %v", at, op, name, failure)
		return failure
	}
	fs.Inject(inject)
	m := run.do(fs, log)
	fs.Inject(nil)
	if m != nil && m.fake.damaged == nil {
		m.checkContents(t, what, log)
	}
	fs.Inject(inject)
	r := rand.New(rand.NewPCG(uint64(at), 1))
	running := []*vfs.Mem{fs.Crash(vfs.LoseAll), fs.CrashTorn(r)}
	if m != nil {
		m.close()
	}
	fs.Inject(nil)
	if fs.OpenFiles() != 0 {
		t.Fatalf("%s: %d files stay open", what, fs.OpenFiles())
	}
	for i, crashed := range append(running, fs.Crash(vfs.LoseHalf), fs.Crash(vfs.LoseNothing), fs.CrashTorn(r)) {
		what := fmt.Sprintf("%s; crash %d", what, i)
		m := checkAfterCrash(t, what, crashed, log)
		if err := m.snapshot(func() {}); err != nil {
			t.Fatalf("%s: a snapshot: %v", what, err)
		}
		m.close()
		names, err := crashed.List(pagedDir)
		snapshotNames, err2 := crashed.List(snapshotsDir)
		if err := errors.Join(err, err2); err != nil || len(names) > 0 || len(snapshotNames) > 2 || crashed.OpenFiles() != 0 {
			t.Fatalf("%s: %v and %v are left, and %d files are open, %v", what, names, snapshotNames, crashed.OpenFiles(), err)
		}
		for _, name := range snapshotNames {
			if strings.HasSuffix(name, ".tmp") {
				t.Fatalf("%s: %s was not removed", what, name)
			}
		}
	}
	return hit
}

package segment

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/storage/vfs"
)

// faultScenario is a sequence of operations in which one file system call fails.
type faultScenario struct {
	name    string
	prepare func(t *testing.T, log []logOp) *vfs.Mem
	do      func(fs vfs.FS, log []logOp) *replica // returns nil if the replica failed to start
}

func (rep *replica) close() {
	rep.fake.Lock()
	rep.Store.Close()
	rep.fake.Unlock()
	rep.folder.Close()
	rep.pager.removeUnusedFiles()
	rep.pager.dropReads()
	rep.pager.removeUnusedFiles()
}

var faultScenarios = []faultScenario{{
	name:    "put, drop and snapshot",
	prepare: func(*testing.T, []logOp) *vfs.Mem { return vfs.NewMem() },
	do: func(fs vfs.FS, log []logOp) *replica {
		rep, err := newReplica(fs)
		if err == nil {
			rep.runLog(log)
		}
		return rep
	},
}, {
	name: "restore",
	prepare: func(t *testing.T, log []logOp) *vfs.Mem {
		fs := vfs.NewMem()
		rep, err := newReplica(fs)
		if err != nil {
			t.Fatal(err)
		}
		rep.runLog(log)
		rep.close()
		return fs
	},
	do: func(fs vfs.FS, log []logOp) *replica {
		rep, err := newReplica(fs)
		if err != nil {
			return nil
		}
		if err := rep.restore(); err != nil {
			rep.close()
			return nil
		}
		rep.applyUpTo(log, len(log))
		return rep
	},
}}

// Each file system call fails once, with no, partial or full effect. The running store must keep all logged
// messages or report corruption. After a crash it must recover them all, and leak no descriptor or file.
func TestFaultInjectionLosesNoMessage(t *testing.T) {
	stride := 1
	if !longtest.Enabled() {
		stride = 41
	}
	log := randomLog()[:2400]
	broken := errors.New("broken")
	for _, sc := range faultScenarios {
		t.Run(sc.name, func(t *testing.T) {
			initial := sc.prepare(t, log)
			for kind, failure := range []error{broken, &vfs.PartialFailure{Err: broken}, &vfs.LateFailure{Err: broken}} {
				for at := kind * stride / 3; sc.runWithFault(t, initial.Crash(vfs.LoseNothing), log, at, failure); at += stride {
				}
			}
		})
	}
}

// runWithFault fails the file system call with the number failAt, and reports whether that call was reached.
func (sc *faultScenario) runWithFault(t *testing.T, fs *vfs.Mem, log []logOp, failAt int, failure error) (injected bool) {
	t.Helper()
	calls, what := 0, ""
	inject := func(op vfs.Op, name string) error {
		if calls++; calls-1 != failAt {
			return nil
		}
		injected, what = true, fmt.Sprintf("call %d, %s %s, returns %v", failAt, op, name, failure)
		return failure
	}
	fs.Inject(inject)
	rep := sc.do(fs, log)
	fs.Inject(nil)
	if rep != nil && rep.fake.damaged == nil {
		rep.checkContents(t, what, log)
	}
	fs.Inject(inject)
	r := rand.New(rand.NewPCG(uint64(failAt), 1))
	crashesBeforeClose := []*vfs.Mem{fs.Crash(vfs.LoseAll), fs.CrashTorn(r)}
	if rep != nil {
		rep.close()
	}
	fs.Inject(nil)
	if fs.OpenFiles() != 0 {
		t.Fatalf("%s: %d files stay open", what, fs.OpenFiles())
	}
	for i, crashed := range append(crashesBeforeClose, fs.Crash(vfs.LoseHalf), fs.Crash(vfs.LoseNothing), fs.CrashTorn(r)) {
		what := fmt.Sprintf("%s; crash %d", what, i)
		rep := checkAfterCrash(t, what, crashed, log)
		if err := rep.snapshot(func() {}); err != nil {
			t.Fatalf("%s: a snapshot: %v", what, err)
		}
		rep.close()
		names, err := crashed.List(pagedDir)
		snapshotNames, err2 := crashed.List(snapshotsDir)
		if err := errors.Join(err, err2); err != nil || len(names) > 0 || len(snapshotNames) > 2 || crashed.OpenFiles() != 0 {
			t.Fatalf("%s: leftover segments %v, snapshots %v, %d open files, error %v", what, names, snapshotNames, crashed.OpenFiles(), err)
		}
		for _, name := range snapshotNames {
			if strings.HasSuffix(name, ".tmp") {
				t.Fatalf("%s: %s was not removed", what, name)
			}
		}
	}
	return injected
}

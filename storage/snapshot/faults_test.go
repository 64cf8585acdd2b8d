package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/storage/vfs"
)

var injectedFailures = []error{errInjected, &vfs.PartialFailure{Err: errInjected}, &vfs.LateFailure{Err: errInjected}}

// faultScenario is a store operation in which one file system call fails.
type faultScenario struct {
	name    string
	prepare func(t *testing.T, s *Store)
	do      func(s *Store) error // must be repeatable
	// check checks the store after do returned err, with or without a crash.
	check func(t *testing.T, s *Store, err error)
}

const faultStateBytes = 700

// takeTwoLinked takes two snapshots with linked files.
func takeTwoLinked(t *testing.T, s *Store) {
	for number := range uint64(20) {
		createSourceFile(t, s.fs, number)
	}
	if err := errors.Join(takeLinkedSnapshot(s, 8, faultStateBytes), takeLinkedSnapshot(s, 9, faultStateBytes)); err != nil {
		t.Fatal(err)
	}
}

// wantNewest checks that the newest snapshot has an allowed index, and that all snapshots are intact.
func wantNewest(t *testing.T, s *Store, allowed ...uint64) {
	t.Helper()
	if got := listedIndexes(t, s); len(got) == 0 || !slices.Contains(allowed, got[0]) {
		t.Fatalf("snapshots = %v, want the newest in %v", got, allowed)
	}
	wantLinked(t, s, faultStateBytes)
}

var faultScenarios = []faultScenario{{
	name:    "take",
	prepare: takeTwoLinked,
	do:      func(s *Store) error { return takeLinkedSnapshot(s, 10, faultStateBytes) },
	check: func(t *testing.T, s *Store, err error) {
		if wantNewest(t, s, 9, 10); err == nil {
			wantNewest(t, s, 10)
		}
	},
}, {
	name:    "cancel",
	prepare: takeTwoLinked,
	do: func(s *Store) error {
		sink, err := s.Create(1, 10, 3, testConfiguration, 1, nil)
		if err != nil {
			return err
		}
		_, err = sink.Write(stateData(10, faultStateBytes))
		return errors.Join(err, sink.Cancel())
	},
	check: func(t *testing.T, s *Store, _ error) { wantNewest(t, s, 9) },
}, {
	name:    "trim",
	prepare: takeTwoLinked,
	do:      (*Store).Trim,
	check:   func(t *testing.T, s *Store, _ error) { wantNewest(t, s, 9) },
}, {
	name:    "read the oldest while taking another",
	prepare: takeTwoLinked,
	do: func(s *Store) error {
		list, err := s.List()
		if err != nil {
			return err
		}
		r, err := s.LocalOpen(list[len(list)-1].ID)
		if err != nil {
			return err
		}
		err = takeLinkedSnapshot(s, list[0].Index+1, faultStateBytes)
		if b, readErr := io.ReadAll(r); readErr == nil && !bytes.Equal(b, stateData(r.Meta().Index, faultStateBytes)) {
			err = errors.Join(err, errors.New("state differs"))
		} else {
			err = errors.Join(err, readErr)
		}
		return errors.Join(err, r.Close())
	},
	check: func(t *testing.T, s *Store, _ error) { wantNewest(t, s, 9, 10, 11, 12, 13) },
}, {
	name: "receive",
	prepare: func(t *testing.T, s *Store) {
		if _, err := receiveSnapshot(s, 9, faultStateBytes, peerFile(1, 300), peerFile(2, 1500)); err != nil {
			t.Fatal(err)
		}
	},
	do: func(s *Store) error {
		_, err := receiveSnapshot(s, 10, faultStateBytes, peerFile(2, 4000), peerFile(3, 2500), peerFile(1, 300))
		return err
	},
	check: func(t *testing.T, s *Store, err error) {
		got := listedIndexes(t, s)
		if len(got) == 0 || got[0] != 9 && got[0] != 10 || err == nil && got[0] != 10 {
			t.Fatalf("snapshots = %v", got)
		}
		wantReceived(t, s, faultStateBytes)
	},
}, {
	name: "read a corrupt snapshot",
	prepare: func(t *testing.T, s *Store) {
		takeTwoLinked(t, s)
		list, _ := s.List()
		modifyFile(t, s.fs, path.Join(snapshotsDir, list[0].ID, stateFile), func(b []byte) []byte { b[100] ^= 4; return b })
	},
	do: func(s *Store) error {
		list, err := s.List()
		if err != nil || len(list) == 0 || list[0].Index == 8 {
			return err
		}
		if b, err := readState(s, list[0].ID); err == nil {
			return fmt.Errorf("%d bytes of a damaged snapshot are read", len(b))
		} else if !errors.Is(err, ErrDamaged) {
			return err
		}
		return nil
	},
	check: func(t *testing.T, s *Store, _ error) {
		if newest, err := s.HighestIndex(); newest != 9 || err != nil {
			t.Fatalf("highest index = %d, %v; want 9", newest, err)
		}
		if got := listedIndexes(t, s); len(got) == 2 {
			if _, err := readState(s, mustList(t, s)[0]); !errors.Is(err, ErrDamaged) {
				t.Fatalf("read = %v, want ErrDamaged", err)
			}
		}
		wantNewest(t, s, 8)
	},
}, {
	name: "open",
	prepare: func(t *testing.T, s *Store) {
		takeTwoLinked(t, s)
		sink, err := s.Create(1, 10, 3, testConfiguration, 1, nil)
		if err == nil {
			err = sink.(*Sink).Link("10.seg", "/data/origin-10", linkedFileBytes, "10.seg")
		}
		rcv, receiveErr := s.StartReceive([]File{peerFile(1, 500), peerFile(2, 800)}, unlimitedSpace)
		if err := errors.Join(err, receiveErr); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(rcv.WriteAt(0, peerFileContent(peerFile(1, 500)), 0), rcv.Finish(0), rcv.WriteAt(1, peerFileContent(peerFile(2, 100)), 0),
			rcv.WriteState(strings.NewReader("state"), 5), sink.(*Sink).file.Close(), rcv.closePart()); err != nil {
			t.Fatal(err)
		}
	},
	do: func(s *Store) error {
		_, err := Open(s.fs, snapshotsDir, 2, discardLogger)
		return err
	},
	check: func(t *testing.T, s *Store, _ error) { wantNewest(t, s, 9) },
}, {
	name: "clear",
	prepare: func(t *testing.T, s *Store) {
		takeTwoLinked(t, s)
		if rcv, err := s.StartReceive([]File{peerFile(1, 500)}, unlimitedSpace); err != nil {
			t.Fatal(err)
		} else if _, err := downloadMissing(rcv); err != nil {
			t.Fatal(err)
		}
	},
	do: func(s *Store) error { return Clear(s.fs, snapshotsDir) },
	check: func(t *testing.T, s *Store, err error) {
		if got, left := indexesIgnoringError(s), stagedFiles(s); err == nil && len(got)+len(left) > 0 {
			t.Fatalf("Clear left the snapshots %v and the staged files %v", got, left)
		}
	},
}}

func indexesIgnoringError(s *Store) (list []uint64) {
	metas, _ := s.List() // the directory may be removed
	for _, m := range metas {
		list = append(list, m.Index)
	}
	return list
}

// Each file system call of each scenario fails once, with no, partial or full effect. A power failure is
// simulated before and after a retry. All listed snapshots must be intact, all acknowledged ones must exist,
// and no file may be leaked.
func TestFaultInjectionLosesNoSnapshot(t *testing.T) {
	stride, crashes := 1, []vfs.Loss{vfs.LoseAll, vfs.LoseHalf, vfs.LoseNothing, lossTorn, lossTorn, lossTorn}
	if !longtest.Enabled() {
		stride, crashes = 11, []vfs.Loss{vfs.LoseAll, lossTorn}
	}
	for _, sc := range faultScenarios {
		t.Run(sc.name, func(t *testing.T) {
			for kind, failure := range injectedFailures {
				for at := 4 * kind * (stride - 1) / 10; sc.runWithFault(t, at, failure, crashes); at += stride {
				}
			}
		})
	}
}

// lossTorn selects CrashTorn, seeded with the number of the call.
const lossTorn vfs.Loss = -1

// runWithFault fails the file system call with the number failAt, and reports whether that call was reached.
func (sc *faultScenario) runWithFault(t *testing.T, failAt int, failure error, crashes []vfs.Loss) (injected bool) {
	t.Helper()
	fs := newFS(t)
	s := openTestStore(t, fs)
	sc.prepare(t, s)
	openBefore, calls, what := fs.OpenFiles(), 0, ""
	fs.Inject(func(op vfs.Op, name string) error {
		if calls++; calls-1 != failAt {
			return nil
		}
		injected, what = true, fmt.Sprintf("call %d, %s %s, returns %v", failAt, op, name, failure)
		return failure
	})
	err := sc.do(s)
	fs.Inject(nil)
	crash := "none"
	defer func() {
		if t.Failed() {
			t.Logf("%s; result: %v; crash: %s", what, err, crash)
		}
	}()
	if got := fs.OpenFiles(); got != openBefore {
		t.Fatalf("open files = %d, want %d", got, openBefore)
	}
	if !injected && err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(uint64(failAt), 1))
	for attempt := range 2 {
		for i, loss := range crashes {
			crashed := fs.CrashTorn(r)
			if loss != lossTorn {
				crashed = fs.Crash(loss)
			}
			crash = fmt.Sprintf("crash %d, attempt %d", i, attempt)
			sc.checkAfterCrash(t, crashed, err)
		}
		crash = "none"
		if sc.check(t, s, err); attempt > 0 {
			break
		}
		if err = sc.do(s); err != nil {
			t.Fatalf("retry failed: %v", err)
		}
	}
	return injected
}

// checkAfterCrash opens a store on a crashed file system, and checks it before and after a retry.
func (sc *faultScenario) checkAfterCrash(t *testing.T, crashed *vfs.Mem, err error) {
	t.Helper()
	s := openTestStore(t, crashed)
	sc.check(t, s, err)
	if err := sc.do(s); err != nil {
		t.Fatalf("retry failed: %v", err)
	}
	sc.check(t, s, nil)
	s = openTestStore(t, crashed.Crash(vfs.LoseNothing))
	names, _ := s.fs.List(snapshotsDir)
	for _, name := range names {
		if strings.HasSuffix(name, tmpSuffix) {
			t.Fatalf("%s was not removed", name)
		}
	}
	for _, name := range stagedFiles(s) {
		if name == incomingState || strings.HasSuffix(name, partSuffix) {
			t.Fatalf("%s was not removed", name)
		}
	}
	if crashed.OpenFiles() != 0 {
		t.Fatalf("%d files are open", crashed.OpenFiles())
	}
}

func mustList(t *testing.T, s *Store) []string {
	t.Helper()
	metas, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, m := range metas {
		ids = append(ids, m.ID)
	}
	return ids
}

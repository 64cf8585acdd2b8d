package raftlog

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"warren/internal/longtest"
)

// smallDiskDirEnv is the environment variable that gives the child process its mount point.
const smallDiskDirEnv = "RAFTLOG_SMALL_DISK"

// On a full file system a Bolt rejects new entries, but still deletes, replaces a suffix and stores votes.
func TestBoltCriticalWritesOnFullDisk(t *testing.T) {
	runOnSmallDisk(t, func(dir string) {
		for entries := uint64(2); entries < 40; entries++ {
			checkBoltOnFullDisk(t, filepath.Join(dir, "log"), entries)
		}
	})
}

// If a snapshot follows each signal on Pinned, the disk never fills up.
func TestBoltRequestsSnapshotBeforeDiskFull(t *testing.T) {
	runOnSmallDisk(t, func(dir string) {
		b := openTestBolt(t, filepath.Join(dir, "log"), Options{})
		const count, bytes, trailing = 1000, 32 << 10, 16
		for i := uint64(1); i <= count; i++ {
			if err := b.StoreLog(testEntry(i, 1, bytes)); err != nil {
				t.Fatalf("after %d KiB: %v", i*bytes>>10, err)
			}
			select {
			case <-b.Pinned():
				if err := b.DeleteRange(1, i-min(i, trailing)); err != nil {
					t.Fatal(err)
				}
			default:
			}
		}
	})
}

// runOnSmallDisk runs test in a child process with a private 8 MiB tmpfs, which is removed when the child
// exits.
func runOnSmallDisk(t *testing.T, test func(dir string)) {
	t.Helper()
	longtest.Require(t, "fills a file system in a child process")
	if dir := os.Getenv(smallDiskDirEnv); dir != "" {
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
			t.Skipf("mount a small disk: %v", err)
		}
		test(dir)
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=2m")
	cmd.Env = append(os.Environ(), smallDiskDirEnv+"="+t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if errors.Is(err, syscall.EPERM) {
		t.Skipf("create a mount namespace: %v", err)
	}
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func checkBoltOnFullDisk(t *testing.T, path string, entries uint64) {
	t.Helper()
	b := openTestBolt(t, path, Options{})
	storeEntries(t, b, 1, entries, 1, 700)
	filler, err := os.Create(path + ".filler")
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = filler.Write(make([]byte, 4096))
	}
	next := entries + 1
	for ; err == nil || next == entries+1; next++ {
		if err = b.StoreLog(testEntry(next, 1, 20<<10)); err != nil && !errors.Is(err, syscall.ENOSPC) || next > 1000 {
			t.Fatalf("store %d on a full disk: %v", next, err)
		}
	}
	replacement := make([]*raft.Log, 64)
	for term := uint64(2); term < 12; term++ { // repeated elections
		for i := range replacement {
			replacement[i] = testEntry(2+uint64(i), term, 700)
		}
		err := errors.Join(b.SetUint64(raftKeys[0], term), b.Set(raftKeys[2], []byte("x")), b.SetUint64(raftKeys[1], term),
			b.DeleteRange(2, next), b.StoreLogs(replacement))
		if err != nil {
			t.Fatalf("%d entries, in term %d: %v", entries, term, err)
		}
		next = 65
	}
	if err := b.DeleteRange(1, 30); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(b.Close(), filler.Close(), os.Remove(filler.Name())); err != nil {
		t.Fatal(err)
	}
	b = openTestBolt(t, path, Options{})
	storeEntries(t, b, 66, 80, 12, 20<<10)
	wantEntry(t, b, 31, 11, 700)
	if err := errors.Join(b.Close(), os.Remove(path)); err != nil {
		t.Fatal(err)
	}
}

// A file with only votes needs no headroom, because each vote reuses the pages of an earlier one.
func TestBoltVotesDoNotGrowFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "votes")
	b := openTestBolt(t, path, Options{CacheBytes: -1})
	blocks := func() int64 {
		var s syscall.Stat_t
		if err := syscall.Stat(path, &s); err != nil {
			t.Fatal(err)
		}
		return s.Blocks
	}
	vote := func(term uint64) {
		if err := errors.Join(b.SetUint64(raftKeys[0], term), b.Set(raftKeys[2], []byte("0123456789abcdef")), b.SetUint64(raftKeys[1], term)); err != nil {
			t.Fatal(err)
		}
	}
	vote(1)
	before := blocks()
	for term := uint64(2); term < 50; term++ {
		vote(term)
	}
	if after := blocks(); after > before {
		t.Errorf("blocks = %d, want at most %d", after, before)
	}
}

// A new leader first stores an entry without data, and its group serves no reads until then. Storing it must
// therefore succeed on a full disk.
func TestBoltStoresNoopsOnFullDisk(t *testing.T) {
	runOnSmallDisk(t, func(dir string) {
		b := openTestBolt(t, filepath.Join(dir, "log"), Options{})
		storeEntries(t, b, 1, 1, 1, 100)
		if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 8<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("filling the disk: %v", err)
		}
		next := uint64(2)
		for b.StoreLog(testEntry(next, 1, 100)) == nil {
			next++
		}
		for term := uint64(2); term < 200; term++ {
			if err := b.StoreLog(&raft.Log{Index: next, Term: term, Type: raft.LogNoop}); err != nil {
				t.Fatalf("in term %d: %v", term, err)
			}
			next++
		}
	})
}

package raftlog

import (
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"warren/internal/simtime"
	"warren/storage/vfs"
)

// Clients can exhaust the file descriptors of a process. That must not be fatal.

func TestBoltGrowsWithoutFreeDescriptors(t *testing.T) {
	b := openTestBolt(t, filepath.Join(t.TempDir(), "log"), Options{})
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
			t.Error(err)
		}
	}()
	storeEntries(t, b, 1, 3, 1, boltHeadroom)
	wantEntry(t, b, 3, 1, boltHeadroom)
}

func TestWALRecoversFromDescriptorExhaustion(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var exhausted atomic.Bool
		d := vfs.NewMem()
		d.Inject(func(op vfs.Op, name string) error {
			if exhausted.Load() && (op == vfs.OpCreate || op == vfs.OpSyncDir) {
				return &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
			}
			return nil
		})
		w := openWAL(t, d, walOptions(t))
		defer w.Close()
		g := mustGroup(t, w, 1)
		appendEntries(t, g, 1, 50, 1, 200)
		exhausted.Store(true)
		next := uint64(51)
		for g.StoreLog(testEntry(next, 1, 200)) == nil {
			next++
		}
		if err := g.DeleteRange(1, 50); err != nil { // makes old files removable
			t.Fatal(err)
		}
		synctest.Wait()
		exhausted.Store(false)
		appendEntries(t, g, next, next+50, 2, 200)
		synctest.Wait()
		recovered := openWAL(t, d.Crash(vfs.LoseAll), walOptions(t))
		defer recovered.Close()
		if got, want := logContents(t, mustGroup(t, recovered, 1)), logContents(t, g); !slices.Equal(got, want) {
			t.Errorf("after a crash the log has %v, want %v", got, want)
		}
	})
}

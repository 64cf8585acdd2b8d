package segment

import (
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"warren/storage/vfs"
)

// On a full disk, puts continue up to the hard memory limit, and then wait until writes succeed again.
func TestFullDiskBoundsMemory(t *testing.T) {
	fs := vfs.NewMem()
	var full, writeFailed atomic.Bool
	full.Store(true)
	fs.Inject(func(op vfs.Op, _ string) error {
		if op == vfs.OpWrite && full.Load() {
			writeFailed.Store(true)
			return syscall.ENOSPC
		}
		return nil
	})
	const budget, maxBytes = 4 << 20, 12 << 20
	p := NewPager(fs, budget, maxBytes, testIndexOpts, slog.New(slog.DiscardHandler))
	defer p.Close()
	f, err := p.Folder(pagedDir)
	if err != nil {
		t.Fatal(err)
	}
	owner := newFakeOwner()
	s := f.NewStore(owner)
	var bytesPut atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for seq := uint64(1); seq <= 8<<10; seq++ { // 32 MiB
			f.WaitForPageOut()
			owner.Lock()
			s.Put(1, seq, 0, 0, 0, testBody(1, seq, 4000))
			owner.Unlock()
			bytesPut.Add(4000)
		}
	}()
	const slack = 2 << 20 // for one block and one message
	await := func(what string, ok func() bool) {
		t.Helper()
		for end := time.Now().Add(time.Minute); !ok(); {
			if time.Now().After(end) {
				t.Fatalf("timed out waiting for %s: %d MiB are in memory, %d MiB were put", what, p.residentBytes.Load()>>20, bytesPut.Load()>>20)
			}
			<-time.After(time.Millisecond)
		}
	}
	await("memory to reach the hard limit", func() bool { return p.residentBytes.Load() > maxBytes })
	passes := func() uint64 { p.mu.Lock(); defer p.mu.Unlock(); return p.passCount }
	pass := passes()
	await("the next page-out attempt", func() bool { return passes() > pass })
	if used := p.residentBytes.Load(); used > maxBytes+slack || !writeFailed.Load() {
		t.Errorf("%d MiB are in memory, the limit is %d", used>>20, maxBytes>>20)
	}
	full.Store(false)
	<-done
	await("memory to return to the budget", func() bool { return p.residentBytes.Load() <= budget+budget/2+slack })
}

func TestCancelWaitsOnFullDisk(t *testing.T) {
	t.Run("pager", func(t *testing.T) { testCancelWaits(t, func(f *Folder) { f.pager.CancelWaits() }) })
	t.Run("folder", func(t *testing.T) { testCancelWaits(t, (*Folder).CancelWaits) })
}

func testCancelWaits(t *testing.T, cancel func(*Folder)) {
	fs := vfs.NewMem()
	fs.Inject(func(op vfs.Op, _ string) error {
		if op == vfs.OpWrite {
			return syscall.ENOSPC
		}
		return nil
	})
	const budget = 1 << 20
	p := NewPager(fs, budget, budget, testIndexOpts, slog.New(slog.DiscardHandler))
	defer p.Close()
	f, err := p.Folder(pagedDir)
	if err != nil {
		t.Fatal(err)
	}
	owner := newFakeOwner()
	s := f.NewStore(owner)
	owner.Lock()
	for seq := uint64(1); seq <= 1000; seq++ {
		s.Put(1, seq, 0, 0, 0, testBody(1, seq, 4000))
	}
	owner.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.WaitForPageOut()
	}()
	cancel(f)
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Error("still waiting for the disk after the waits were canceled")
	}
}

package raftlog

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

func TestQueuedStoresShareOneSync(t *testing.T) {
	w := openWAL(t, vfs.NewMem(), walOptions(t))
	defer w.Close()
	a, b := mustGroup(t, w, 1), mustGroup(t, w, 2)
	before := w.writeCount.Load()

	first := a.QueueLogs([]*raft.Log{testEntry(1, 1, 10)}, nil)
	other := b.QueueLogs([]*raft.Log{testEntry(1, 1, 10)}, nil)
	second := a.QueueLogs([]*raft.Log{testEntry(2, 1, 10)}, first)
	if err := errors.Join(first.Wait(), other.Wait(), second.Wait()); err != nil {
		t.Fatal(err)
	}

	if syncs := w.writeCount.Load() - before; syncs != 1 {
		t.Errorf("three queued stores took %d syncs", syncs)
	}
}

// If the second part were stored, the gap before it would discard the whole log.
func TestQueuedStoreFailsWithItsPredecessor(t *testing.T) {
	disk := newFullDisk(vfs.OpWrite)
	w := openWAL(t, disk, walOptions(t))
	defer w.Close()
	g := mustGroup(t, w, 1)
	appendEntries(t, g, 1, 3, 1, 10)

	disk.full.Store(true)
	first := g.QueueLogs([]*raft.Log{testEntry(4, 1, 10)}, nil)
	if err := first.Wait(); !vfs.IsFull(err) {
		t.Fatalf("the first part got %v, want a full disk", err)
	}

	disk.full.Store(false)
	if err := g.QueueLogs([]*raft.Log{testEntry(5, 1, 10)}, first).Wait(); !vfs.IsFull(err) {
		t.Errorf("the second part got %v, want the error of the first", err)
	}

	if got := logContents(t, g); len(got) != 3 {
		t.Errorf("the log has %v, want its first three entries", got)
	}
}

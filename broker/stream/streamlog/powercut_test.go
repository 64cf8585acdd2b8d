package streamlog

import (
	"io"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"

	"warren/fsm/stream"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

const logLength = 24

// applyLog applies the log up to its end, with a snapshot after every fifth entry.
func (r *testReplica) applyLog(store *snapshot.Store) {
	for r.index < logLength {
		switch r.index {
		case 0:
			r.setSegmentBytes(300)
		case 11, 17:
			r.applyCommand(stream.Trim(r.index - 8))
		default:
			r.publish(1)
		}
		if r.index%5 == 0 {
			r.takeSnapshot(store)
		}
	}
}

func (r *testReplica) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *testReplica) takeSnapshot(store *snapshot.Store) {
	c, err := r.Capture()
	r.must(err)
	defer c.Release()
	sink, err := store.Create(raft.SnapshotVersionMax, r.index, 1, raft.Configuration{}, 1, nil)
	r.must(err)
	r.must(c.Link(sink.(*snapshot.Sink).Link))
	_, err = sink.Write(c.State)
	r.must(err)
	r.must(sink.Close())
}

// startReplica opens a replica and restores its newest snapshot. With useOldest it restores the oldest, as a node
// does when the newest is damaged.
func startReplica(t *testing.T, fs *vfs.Mem, useOldest bool) (*testReplica, *snapshot.Store) {
	r := openReplica(t, fs)
	store, err := snapshot.Open(fs, "/group/snapshots", 2, slog.New(slog.DiscardHandler))
	r.must(err)
	snapshots, err := store.List()
	r.must(err)
	if len(snapshots) == 0 {
		return r, store
	}
	if useOldest {
		snapshots = snapshots[len(snapshots)-1:]
	}
	in, err := store.LocalOpen(snapshots[0].ID)
	r.must(err)
	defer in.Close()
	state, err := io.ReadAll(in)
	r.must(err)
	restored, err := r.Restore(state, in.Folder())
	r.must(err)
	restored.Install()
	restored.Close()
	r.index = snapshots[0].Index
	return r, store
}

// The log before a snapshot is not replayed, so the snapshot's files must survive a power cut.
func TestPowerCutLosesNoData(t *testing.T) {
	random, fs := rand.New(rand.NewPCG(1, 2)), vfs.NewMem()
	if err := fs.MkdirAll("/group"); err != nil || fs.SyncDir("/") != nil {
		t.Fatal(err)
	}
	var crashStates []*vfs.Mem
	fs.Inject(func(vfs.Op, string) error {
		crashStates = append(crashStates, fs.CrashTorn(random))
		return nil
	})
	original, store := startReplica(t, fs, false)
	original.applyLog(store)
	fs.Inject(nil)
	for i, crashed := range crashStates {
		r, store := startReplica(t, crashed, i%3 == 0)
		if err := r.checkContents(); err != nil {
			t.Fatalf("power cut %d, after restoring the snapshot at index %d: %v", i, r.index, err)
		}
		r.applyLog(store)
		if err := r.checkContents(); err != nil || r.Digest() != original.Digest() {
			t.Fatalf("power cut %d: contents or digest differ after the replay: %v", i, err)
		}
	}
	t.Logf("%d power cuts", len(crashStates))
}

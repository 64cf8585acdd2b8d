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

const entries = 24

// run applies the log up to its end, with a snapshot after every fifth entry.
func (r *replica) run(store *snapshot.Store) {
	for r.index < entries {
		switch r.index {
		case 0:
			r.setSegmentBytes(300)
		case 11, 17:
			r.command(stream.Trim(r.index - 8))
		default:
			r.publish(1)
		}
		if r.index%5 == 0 {
			r.snapshot(store)
		}
	}
}

func (r *replica) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) snapshot(store *snapshot.Store) {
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

// start opens a replica and restores its newest snapshot. With useOldest it restores the oldest, as a node
// does when the newest is damaged.
func start(t *testing.T, fs *vfs.Mem, useOldest bool) (*replica, *snapshot.Store) {
	r := open(t, fs)
	store, err := snapshot.Open(fs, "/group/snapshots", 2, slog.New(slog.DiscardHandler))
	r.must(err)
	all, err := store.List()
	r.must(err)
	if len(all) == 0 {
		return r, store
	}
	if useOldest {
		all = all[len(all)-1:]
	}
	in, err := store.LocalOpen(all[0].ID)
	r.must(err)
	defer in.Close()
	state, err := io.ReadAll(in)
	r.must(err)
	restored, err := r.Restore(state, in.Folder())
	r.must(err)
	restored.Install()
	restored.Close()
	r.index = all[0].Index
	return r, store
}

// The log before the snapshot is not replayed, so the snapshot's files must have survived.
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
	original, store := start(t, fs, false)
	original.run(store)
	fs.Inject(nil)
	for i, cut := range crashStates {
		r, store := start(t, cut, i%3 == 0)
		if err := r.checkAll(); err != nil {
			t.Fatalf("cut %d, at the snapshot of entry %d: %v", i, r.index, err)
		}
		r.run(store)
		if err := r.checkAll(); err != nil || r.Digest() != original.Digest() {
			t.Fatalf("cut %d, after the replay: %v", i, err)
		}
	}
	t.Logf("%d power cuts", len(crashStates))
}

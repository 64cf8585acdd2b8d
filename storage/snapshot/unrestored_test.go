package snapshot

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

// receiveAndInstall transfers and installs a snapshot, and calls restore where Raft would restore it.
func receiveAndInstall(t *testing.T, s *Store, index uint64, restore func() error, files ...File) (pulled int64) {
	t.Helper()
	rcv, err := s.StartReceive(files, unlimitedSpace)
	if err != nil {
		t.Fatal(err)
	}
	if pulled, err = downloadMissing(rcv); err == nil {
		err = rcv.WriteState(bytes.NewReader(stateData(index, 100)), 100)
	}
	if err != nil {
		t.Fatal(err)
	}
	r, err := rcv.Offer(index, 3)
	if err == nil {
		err = installSnapshot(s, index, r)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(restore(), rcv.Close(false)); err != nil {
		t.Fatal(err)
	}
	return pulled
}

func TestDiscardUnrestoredKeepsOrDropsStagedFiles(t *testing.T) {
	s := openTestStore(t, newFS(t))
	mustTakeSnapshot(t, s, 10, 100)
	files := []File{peerFile(1, 5000), peerFile(2, 3000)}
	for i, c := range []struct {
		keepStaged bool
		pulled     int64
	}{{true, 8000}, {false, 0}, {true, 8000}, {true, 0}} {
		pulled := receiveAndInstall(t, s, 20, func() error { return s.DiscardUnrestored(c.keepStaged) }, files...)
		if newest, err := s.HighestIndex(); err != nil || newest != 10 || !slices.Equal(listedIndexes(t, s), []uint64{10}) {
			t.Fatalf("highest index = %d, snapshots = %v; %v", newest, listedIndexes(t, s), err)
		}
		if pulled != c.pulled {
			t.Errorf("try %d pulled %d bytes, want %d", i, pulled, c.pulled)
		}
	}
}

func TestDiscardUnrestoredRemovesQuarantined(t *testing.T) {
	s := openTestStore(t, newFS(t))
	mustTakeSnapshot(t, s, 10, 100)
	receiveAndInstall(t, s, 20, func() error {
		list, err := s.List()
		s.quarantine(list[0].ID, ErrDamaged)
		return errors.Join(err, s.DiscardUnrestored(false))
	}, peerFile(1, 500))
	if newest, err := s.HighestIndex(); err != nil || newest != 10 {
		t.Errorf("highest index = %d, %v; want 10", newest, err)
	}
}

func TestDiscardUnrestoredKeepsRestoredAndLocal(t *testing.T) {
	s := openTestStore(t, newFS(t))
	receiveAndInstall(t, s, 20, func() error { s.MarkRestored(); return nil }, peerFile(1, 500))
	mustTakeSnapshot(t, s, 30, 100)
	if err := s.DiscardUnrestored(false); err != nil || !slices.Equal(listedIndexes(t, s), []uint64{30, 20}) {
		t.Errorf("snapshots = %v; %v", listedIndexes(t, s), err)
	}
}

func TestTrimKeepsPreviousUntilRestore(t *testing.T) {
	s := openTestStore(t, newFS(t))
	mustTakeSnapshot(t, s, 10, 100)
	receiveAndInstall(t, s, 20, func() error { return nil }, peerFile(1, 500))
	if err := s.Trim(); err != nil || !slices.Equal(listedIndexes(t, s), []uint64{20, 10}) {
		t.Errorf("snapshots = %v; %v", listedIndexes(t, s), err)
	}
	s.MarkRestored()
	if err := s.Trim(); err != nil || !slices.Equal(listedIndexes(t, s), []uint64{20}) {
		t.Errorf("after the restore: snapshots = %v; %v", listedIndexes(t, s), err)
	}
}

func TestOnlyNewestUnrestoredSnapshotIsKept(t *testing.T) {
	s := openTestStore(t, newFS(t))
	mustTakeSnapshot(t, s, 10, 100)
	receiveAndInstall(t, s, 20, func() error { return nil }, peerFile(1, 500))
	receiveAndInstall(t, s, 30, func() error { return nil }, peerFile(1, 600))
	if got := listedIndexes(t, s); !slices.Equal(got, []uint64{30, 10}) {
		t.Errorf("snapshots = %v, want [30 10]", got)
	}
}

// The rename that lists a snapshot may be durable although Close failed. The snapshot must then be removed.
func TestReceivedSnapshotNotListedAfterFailedClose(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpRename, vfs.OpSyncDir} {
		fs := newFS(t)
		s := openTestStore(t, fs)
		mustTakeSnapshot(t, s, 10, 100)
		sink, err := s.Create(raft.SnapshotVersionMax, 20, 3, testConfiguration, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		sink.(*Sink).fromPeer = true
		if _, err := sink.Write(stateData(20, 100)); err != nil {
			t.Fatal(err)
		}
		renamed := false
		fs.Inject(func(current vfs.Op, name string) error {
			renamed = renamed || current == vfs.OpRename && strings.HasSuffix(name, tmpSuffix)
			if current == op && renamed {
				fs.Inject(nil)
				return &vfs.LateFailure{Err: errInjected}
			}
			return nil
		})
		if err := sink.Close(); !errors.Is(err, errInjected) {
			t.Fatalf("%s: %v", op, err)
		}
		for _, fs := range []*vfs.Mem{fs, fs.Crash(vfs.LoseAll), fs.Crash(vfs.LoseNothing)} {
			if got := listedIndexes(t, openTestStore(t, fs)); !slices.Equal(got, []uint64{10}) {
				t.Errorf("%s: snapshots = %v, want [10]", op, got)
			}
		}
	}
}

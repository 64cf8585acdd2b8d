package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand"
	"path"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

const snapshotsDir = "/data/snapshots"

var (
	discardLogger     = slog.New(slog.DiscardHandler)
	errInjected       = errors.New("injected")
	testConfiguration = raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b", Suffrage: raft.Nonvoter}}}
)

func newFS(t testing.TB) *vfs.Mem {
	fs := vfs.NewMem()
	if err := errors.Join(fs.MkdirAll("/data"), fs.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	return fs
}

func openTestStore(t testing.TB, fs vfs.FS) *Store {
	t.Helper()
	s, err := Open(fs, snapshotsDir, 2, discardLogger)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func stateData(index uint64, n int) []byte {
	b := make([]byte, n)
	rand.New(rand.NewSource(int64(index))).Read(b)
	return b
}

// takeSnapshot writes a snapshot in uneven pieces.
func takeSnapshot(s *Store, index uint64, n int) error {
	sink, err := s.Create(raft.SnapshotVersionMax, index, 3, testConfiguration, 1, nil)
	if err != nil {
		return err
	}
	for b := stateData(index, n); len(b) > 0; {
		piece := min(len(b), 1+n/7)
		if _, err := sink.Write(b[:piece]); err != nil {
			return errors.Join(err, sink.Cancel())
		}
		b = b[piece:]
	}
	return sink.Close()
}

func mustTakeSnapshot(t testing.TB, s *Store, index uint64, n int) {
	t.Helper()
	if err := takeSnapshot(s, index, n); err != nil {
		t.Fatal(err)
	}
}

func listedIndexes(t testing.TB, s *Store) (list []uint64) {
	t.Helper()
	metas, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range metas {
		list = append(list, m.Index)
	}
	return list
}

func readState(s *Store, id string) ([]byte, error) {
	_, r, err := s.Open(id)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(r)
	return b, errors.Join(err, r.Close())
}

// wantIntact checks the state and metadata of every listed snapshot.
func wantIntact(t testing.TB, s *Store, n int) {
	t.Helper()
	metas, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range metas {
		b, err := readState(s, m.ID)
		if err != nil || !bytes.Equal(b, stateData(m.Index, n)) || m.Size != int64(n) {
			t.Fatalf("snapshot %d: %d bytes of %d, %v", m.Index, len(b), m.Size, err)
		}
		if len(m.Configuration.Servers) != 2 || m.ConfigurationIndex != 1 || m.Term != 3 {
			t.Fatalf("snapshot %d: metadata %+v", m.Index, m)
		}
	}
}

func TestSnapshotRoundTrip(t *testing.T) {
	for _, n := range []int{0, 1, 1000, blockBytes - 1, blockBytes, blockBytes + 1, 3*blockBytes + 17} {
		s := openTestStore(t, newFS(t))
		mustTakeSnapshot(t, s, 10, n)
		wantIntact(t, s, n)
	}
}

func TestRetainsNewestTwoInOrder(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	for _, index := range []uint64{10, 9, 300, 20} {
		mustTakeSnapshot(t, s, index, 10)
	}
	if got := fmt.Sprint(listedIndexes(t, s)); got != "[300 20]" {
		t.Errorf("snapshots = %s, want [300 20]", got)
	}
	if names, _ := fs.List(snapshotsDir); len(names) != 2 {
		t.Errorf("directory contains %q, want 2 snapshots", names)
	}
}

func TestCloseAndCancelAreIdempotent(t *testing.T) {
	s := openTestStore(t, newFS(t))
	sink, err := s.Create(raft.SnapshotVersionMax, 5, 3, testConfiguration, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := sink.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
	if err := sink.Cancel(); err != nil {
		t.Errorf("cancel after close: %v", err)
	}
	if got := listedIndexes(t, s); len(got) != 1 {
		t.Errorf("cancel after close removed the snapshot: %v", got)
	}
	sink, err = s.Create(raft.SnapshotVersionMax, 6, 3, testConfiguration, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := sink.Cancel(); err != nil {
			t.Errorf("cancel: %v", err)
		}
	}
	if err := sink.Close(); !errors.Is(err, errCancelled) {
		t.Errorf("close after cancel: %v", err)
	}
	if got := fmt.Sprint(listedIndexes(t, s)); got != "[5]" {
		t.Errorf("snapshots = %s, want [5]", got)
	}
}

func TestOpenRemovesUnfinishedSnapshot(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	if _, err := s.Create(raft.SnapshotVersionMax, 5, 3, testConfiguration, 1, nil); err != nil {
		t.Fatal(err)
	}
	s = openTestStore(t, fs)
	if names, _ := fs.List(snapshotsDir); len(names) != 0 || len(listedIndexes(t, s)) != 0 {
		t.Errorf("directory contains %q, want nothing", names)
	}
}

// A crash before any file system call leaves the old or the new snapshot intact. After Close has returned, it
// leaves the new one.
func TestCrashLeavesIntactSnapshot(t *testing.T) {
	const n = blockBytes + 100
	for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseHalf, vfs.LoseNothing} {
		fs := newFS(t)
		s := openTestStore(t, fs)
		mustTakeSnapshot(t, s, 8, n)
		mustTakeSnapshot(t, s, 9, n)
		var crashed []*vfs.Mem
		var calls []string
		fs.Inject(func(op vfs.Op, name string) error {
			crashed = append(crashed, fs.Crash(loss))
			calls = append(calls, string(op)+" "+path.Base(name))
			return nil
		})
		mustTakeSnapshot(t, s, 10, n)
		fs.Inject(nil)
		if len(crashed) < 12 {
			t.Fatalf("only %d crash points", len(crashed))
		}
		for i, c := range crashed {
			s := openTestStore(t, c)
			got := listedIndexes(t, s)
			if len(got) == 0 || got[0] != 9 && got[0] != 10 {
				t.Fatalf("loss %d, before call %d (%s): snapshots %v", loss, i, calls[i], got)
			}
			wantIntact(t, s, n)
			mustTakeSnapshot(t, s, 11, n) // the store must still work
		}
		after := openTestStore(t, fs.Crash(loss))
		if got := listedIndexes(t, after); len(got) == 0 || got[0] != 10 {
			t.Fatalf("loss %d: after Close: snapshots %v", loss, got)
		}
		wantIntact(t, after, n)
	}
}

// An error in any call either fails the snapshot or is harmless. It never leaves a listed snapshot that is
// unreadable.
func TestIOErrorLeavesIntactSnapshot(t *testing.T) {
	const n = blockBytes + 100
	for failAt := 0; ; failAt++ {
		fs := newFS(t)
		s := openTestStore(t, fs)
		mustTakeSnapshot(t, s, 9, n)
		calls, failedCall := 0, ""
		fs.Inject(func(op vfs.Op, name string) error {
			calls++
			if calls-1 == failAt {
				failedCall = fmt.Sprintf("%s %s", op, path.Base(name))
				return errInjected
			}
			return nil
		})
		err := takeSnapshot(s, 10, n)
		fs.Inject(nil)
		if failedCall == "" {
			if failAt < 12 {
				t.Fatalf("only %d fault points", failAt)
			}
			return
		}
		if harmless := strings.HasPrefix(failedCall, "list") || strings.HasPrefix(failedCall, "open") || strings.HasPrefix(failedCall, "read") || strings.HasPrefix(failedCall, "close"); err == nil && !harmless {
			t.Errorf("%s failed, but no error was returned", failedCall)
		}
		for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseNothing} {
			s := openTestStore(t, fs.Crash(loss))
			got := listedIndexes(t, s)
			if len(got) == 0 || err == nil && got[0] != 10 {
				t.Fatalf("%s failed (%v): snapshots %v", failedCall, err, got)
			}
			wantIntact(t, s, n)
		}
	}
}

func TestReaderReturnsNoCorruptData(t *testing.T) {
	const n = 2*blockBytes + 100
	for _, c := range []struct {
		name       string
		damage     func(b []byte) []byte
		validBytes int // bytes that may be read before the error
	}{
		{"a bit of the first block", func(b []byte) []byte { b[100] ^= 4; return b }, 0},
		{"a bit of the last block", func(b []byte) []byte { b[len(b)-1] ^= 4; return b }, 2 * blockBytes},
		{"a length", func(b []byte) []byte { b[2] ^= 0x80; return b }, 0},
		{"truncated", func(b []byte) []byte { return b[:len(b)-50] }, 2 * blockBytes},
		{"empty", func(b []byte) []byte { return nil }, 0},
		{"two blocks swapped", func(b []byte) []byte {
			const k = blockHeader + blockBytes
			return append(append(bytes.Clone(b[k:2*k]), b[:k]...), b[2*k:]...)
		}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := newFS(t)
			s := openTestStore(t, fs)
			mustTakeSnapshot(t, s, 9, n)
			mustTakeSnapshot(t, s, 10, n)
			metas, _ := s.List()
			modifyFile(t, fs, path.Join(snapshotsDir, metas[0].ID, stateFile), c.damage)
			got, err := readState(s, metas[0].ID)
			if !errors.Is(err, ErrDamaged) {
				t.Fatalf("read = %v, want ErrDamaged", err)
			}
			if len(got) > c.validBytes || !bytes.Equal(got, stateData(10, n)[:len(got)]) {
				t.Errorf("read %d bytes, want at most %d valid ones", len(got), c.validBytes)
			}
			if got := fmt.Sprint(listedIndexes(t, s)); got != "[9]" {
				t.Errorf("listed after the damage was found: %s", got)
			}
		})
	}
}

// Quarantined snapshots are kept for inspection, but must not fill the disk.
func TestQuarantinedSnapshotRemovedWhenSuperseded(t *testing.T) {
	const n = 1000
	fs := newFS(t)
	s := openTestStore(t, fs)
	damageNewest := func() {
		t.Helper()
		metas, err := s.List()
		if err != nil {
			t.Fatal(err)
		}
		modifyFile(t, fs, path.Join(snapshotsDir, metas[0].ID, stateFile), func(b []byte) []byte { b[100] ^= 4; return b })
		if _, err := readState(s, metas[0].ID); !errors.Is(err, ErrDamaged) {
			t.Fatalf("read = %v, want ErrDamaged", err)
		}
	}
	quarantined := func() (list []uint64) {
		names, _ := fs.List(snapshotsDir)
		for _, name := range names {
			if strings.HasSuffix(name, damagedSuffix) {
				list = append(list, parseIndex(name))
			}
		}
		return list
	}
	wantSnapshots := func(what, listed, damaged string, newest uint64) {
		t.Helper()
		at, err := s.HighestIndex()
		if got := fmt.Sprint(listedIndexes(t, s)); got != listed || fmt.Sprint(quarantined()) != damaged || at != newest || err != nil {
			t.Errorf("%s: listed %s, quarantined %v, highest index %d, %v", what, got, quarantined(), at, err)
		}
	}
	mustTakeSnapshot(t, s, 9, n)
	mustTakeSnapshot(t, s, 10, n)
	damageNewest()
	wantSnapshots("after the damage", "[9]", "[10]", 10)
	mustTakeSnapshot(t, s, 10, n) // at the same index
	wantSnapshots("with one newer snapshot", "[10 9]", "[10]", 10)
	damageNewest()
	damageNewest()
	wantSnapshots("with all snapshots damaged", "[]", "[9 10 10]", 10)
	mustTakeSnapshot(t, s, 20, n)
	wantSnapshots("only the newest quarantined one is kept", "[20]", "[10]", 20)
	mustTakeSnapshot(t, s, 30, n)
	wantSnapshots("with two newer snapshots", "[30 20]", "[]", 30)
	damageNewest()
	if err := s.Trim(); err != nil {
		t.Fatal(err)
	}
	wantSnapshots("after a trim without a newer snapshot", "[20]", "[30]", 30)
	mustTakeSnapshot(t, s, 40, n)
	if err := s.Trim(); err != nil {
		t.Fatal(err)
	}
	wantSnapshots("after a trim with a newer snapshot", "[40]", "[]", 40)
}

func TestListSkipsCorruptMetadata(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	mustTakeSnapshot(t, s, 9, 10)
	mustTakeSnapshot(t, s, 10, 10)
	metas, _ := s.List()
	modifyFile(t, fs, path.Join(snapshotsDir, metas[0].ID, metaFile), func(b []byte) []byte { b[20] ^= 1; return b })
	if got := fmt.Sprint(listedIndexes(t, s)); got != "[9]" {
		t.Errorf("snapshots = %s, want [9]", got)
	}
	mustTakeSnapshot(t, s, 11, 10)
	if names, _ := fs.List(snapshotsDir); len(names) != 3 {
		t.Errorf("with one newer snapshot: directory contains %q", names)
	}
	mustTakeSnapshot(t, s, 12, 10)
	if names, _ := fs.List(snapshotsDir); len(names) != 2 {
		t.Errorf("with two newer snapshots: directory contains %q", names)
	}
}

func modifyFile(t *testing.T, fs vfs.FS, name string, change func([]byte) []byte) {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	g, err := fs.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	_, err = g.Write(change(b))
	if err := errors.Join(err, f.Close(), g.Sync(), g.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestStoreOnRealFileSystem(t *testing.T) {
	s, err := Open(vfs.OS{}, t.TempDir()+"/snapshots", 2, discardLogger)
	if err != nil {
		t.Fatal(err)
	}
	for index := uint64(1); index <= 4; index++ {
		mustTakeSnapshot(t, s, index, 3*blockBytes)
	}
	if got := fmt.Sprint(listedIndexes(t, s)); got != "[4 3]" {
		t.Errorf("snapshots = %s, want [4 3]", got)
	}
	wantIntact(t, s, 3*blockBytes)
}

func BenchmarkWriteAndRead64MiB(b *testing.B) {
	s, err := Open(vfs.OS{}, b.TempDir()+"/snapshots", 1, discardLogger)
	if err != nil {
		b.Fatal(err)
	}
	const n = 64 << 20
	data := make([]byte, n)
	b.SetBytes(n)
	for i := range b.N {
		sink, err := s.Create(raft.SnapshotVersionMax, uint64(i+1), 1, testConfiguration, 1, nil)
		if err != nil {
			b.Fatal(err)
		}
		if _, err := sink.Write(data); err != nil {
			b.Fatal(err)
		}
		if err := sink.Close(); err != nil {
			b.Fatal(err)
		}
		_, r, err := s.Open(sink.ID())
		if err != nil {
			b.Fatal(err)
		}
		if got, err := io.Copy(io.Discard, r); err != nil || got != n {
			b.Fatal(got, err)
		}
		r.Close()
	}
}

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

const dir = "/data/snapshots"

var (
	discardLogger = slog.New(slog.DiscardHandler)
	errInject     = errors.New("injected")
	members       = raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b", Suffrage: raft.Nonvoter}}}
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
	s, err := Open(fs, dir, 2, discardLogger)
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
	k, err := s.Create(raft.SnapshotVersionMax, index, 3, members, 1, nil)
	if err != nil {
		return err
	}
	for b := stateData(index, n); len(b) > 0; {
		piece := min(len(b), 1+n/7)
		if _, err := k.Write(b[:piece]); err != nil {
			return errors.Join(err, k.Cancel())
		}
		b = b[piece:]
	}
	return k.Close()
}

func mustTake(t testing.TB, s *Store, index uint64, n int) {
	t.Helper()
	if err := takeSnapshot(s, index, n); err != nil {
		t.Fatal(err)
	}
}

func indexes(t testing.TB, s *Store) (list []uint64) {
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
		mustTake(t, s, 10, n)
		wantIntact(t, s, n)
	}
}

func TestRetainsNewestTwoInOrder(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	for _, index := range []uint64{10, 9, 300, 20} {
		mustTake(t, s, index, 10)
	}
	if got := fmt.Sprint(indexes(t, s)); got != "[300 20]" {
		t.Errorf("kept %s", got)
	}
	if names, _ := fs.List(dir); len(names) != 2 {
		t.Errorf("the folder holds %q", names)
	}
}

func TestCloseAndCancelAreIdempotent(t *testing.T) {
	s := openTestStore(t, newFS(t))
	k, err := s.Create(raft.SnapshotVersionMax, 5, 3, members, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := k.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
	if err := k.Cancel(); err != nil {
		t.Errorf("cancel after close: %v", err)
	}
	if got := indexes(t, s); len(got) != 1 {
		t.Errorf("cancel after close removed the snapshot: %v", got)
	}
	k, err = s.Create(raft.SnapshotVersionMax, 6, 3, members, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := k.Cancel(); err != nil {
			t.Errorf("cancel: %v", err)
		}
	}
	if err := k.Close(); !errors.Is(err, errCancelled) {
		t.Errorf("close after cancel: %v", err)
	}
	if got := fmt.Sprint(indexes(t, s)); got != "[5]" {
		t.Errorf("kept %s", got)
	}
}

func TestOpenRemovesUnfinishedSnapshot(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	if _, err := s.Create(raft.SnapshotVersionMax, 5, 3, members, 1, nil); err != nil {
		t.Fatal(err)
	}
	s = openTestStore(t, fs)
	if names, _ := fs.List(dir); len(names) != 0 || len(indexes(t, s)) != 0 {
		t.Errorf("left over: %q", names)
	}
}

// A crash before any file system call leaves the old or the new snapshot intact. After Close has returned, it
// leaves the new one.
func TestCrashLeavesIntactSnapshot(t *testing.T) {
	const n = blockBytes + 100
	for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseHalf, vfs.LoseNothing} {
		fs := newFS(t)
		s := openTestStore(t, fs)
		mustTake(t, s, 8, n)
		mustTake(t, s, 9, n)
		var crashed []*vfs.Mem
		var calls []string
		fs.Inject(func(op vfs.Op, name string) error {
			crashed = append(crashed, fs.Crash(loss))
			calls = append(calls, string(op)+" "+path.Base(name))
			return nil
		})
		mustTake(t, s, 10, n)
		fs.Inject(nil)
		if len(crashed) < 12 {
			t.Fatalf("only %d crash points", len(crashed))
		}
		for i, c := range crashed {
			s := openTestStore(t, c)
			got := indexes(t, s)
			if len(got) == 0 || got[0] != 9 && got[0] != 10 {
				t.Fatalf("loss %d, before call %d (%s): snapshots %v", loss, i, calls[i], got)
			}
			wantIntact(t, s, n)
			mustTake(t, s, 11, n) // the store must still work
		}
		after := openTestStore(t, fs.Crash(loss))
		if got := indexes(t, after); len(got) == 0 || got[0] != 10 {
			t.Fatalf("loss %d: after Close: snapshots %v", loss, got)
		}
		wantIntact(t, after, n)
	}
}

// An error in any call either fails the snapshot or is harmless. It never leaves a listed snapshot that is
// unreadable.
func TestIOErrorLeavesIntactSnapshot(t *testing.T) {
	const n = blockBytes + 100
	for point := 0; ; point++ {
		fs := newFS(t)
		s := openTestStore(t, fs)
		mustTake(t, s, 9, n)
		calls, hit := 0, ""
		fs.Inject(func(op vfs.Op, name string) error {
			calls++
			if calls-1 == point {
				hit = fmt.Sprintf("%s %s", op, path.Base(name))
				return errInject
			}
			return nil
		})
		err := takeSnapshot(s, 10, n)
		fs.Inject(nil)
		if hit == "" {
			if point < 12 {
				t.Fatalf("only %d fault points", point)
			}
			return
		}
		if harmless := strings.HasPrefix(hit, "list") || strings.HasPrefix(hit, "open") || strings.HasPrefix(hit, "read") || strings.HasPrefix(hit, "close"); err == nil && !harmless {
			t.Errorf("%s failed, but no error was returned", hit)
		}
		for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseNothing} {
			s := openTestStore(t, fs.Crash(loss))
			got := indexes(t, s)
			if len(got) == 0 || err == nil && got[0] != 10 {
				t.Fatalf("%s failed (%v): snapshots %v", hit, err, got)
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
			mustTake(t, s, 9, n)
			mustTake(t, s, 10, n)
			metas, _ := s.List()
			rewrite(t, fs, path.Join(dir, metas[0].ID, stateFile), c.damage)
			got, err := readState(s, metas[0].ID)
			if !errors.Is(err, ErrDamaged) {
				t.Fatalf("read: %v", err)
			}
			if len(got) > c.validBytes || !bytes.Equal(got, stateData(10, n)[:len(got)]) {
				t.Errorf("read %d bytes, want at most %d valid ones", len(got), c.validBytes)
			}
			if got := fmt.Sprint(indexes(t, s)); got != "[9]" {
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
	damage := func() {
		t.Helper()
		metas, err := s.List()
		if err != nil {
			t.Fatal(err)
		}
		rewrite(t, fs, path.Join(dir, metas[0].ID, stateFile), func(b []byte) []byte { b[100] ^= 4; return b })
		if _, err := readState(s, metas[0].ID); !errors.Is(err, ErrDamaged) {
			t.Fatalf("read: %v", err)
		}
	}
	quarantined := func() (list []uint64) {
		names, _ := fs.List(dir)
		for _, name := range names {
			if strings.HasSuffix(name, damagedSuffix) {
				list = append(list, parseIndex(name))
			}
		}
		return list
	}
	want := func(what, listed, damaged string, newest uint64) {
		t.Helper()
		at, err := s.HighestIndex()
		if got := fmt.Sprint(indexes(t, s)); got != listed || fmt.Sprint(quarantined()) != damaged || at != newest || err != nil {
			t.Errorf("%s: listed %s, quarantined %v, highest index %d, %v", what, got, quarantined(), at, err)
		}
	}
	mustTake(t, s, 9, n)
	mustTake(t, s, 10, n)
	damage()
	want("after the damage", "[9]", "[10]", 10)
	mustTake(t, s, 10, n) // at the same index
	want("with one newer snapshot", "[10 9]", "[10]", 10)
	damage()
	damage()
	want("with all snapshots damaged", "[]", "[9 10 10]", 10)
	mustTake(t, s, 20, n)
	want("only the newest quarantined one is kept", "[20]", "[10]", 20)
	mustTake(t, s, 30, n)
	want("with two newer snapshots", "[30 20]", "[]", 30)
	damage()
	if err := s.Trim(); err != nil {
		t.Fatal(err)
	}
	want("after a trim without a newer snapshot", "[20]", "[30]", 30)
	mustTake(t, s, 40, n)
	if err := s.Trim(); err != nil {
		t.Fatal(err)
	}
	want("after a trim with a newer snapshot", "[40]", "[]", 40)
}

func TestListSkipsCorruptMetadata(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	mustTake(t, s, 9, 10)
	mustTake(t, s, 10, 10)
	metas, _ := s.List()
	rewrite(t, fs, path.Join(dir, metas[0].ID, metaFile), func(b []byte) []byte { b[20] ^= 1; return b })
	if got := fmt.Sprint(indexes(t, s)); got != "[9]" {
		t.Errorf("listed %s", got)
	}
	mustTake(t, s, 11, 10)
	if names, _ := fs.List(dir); len(names) != 3 {
		t.Errorf("with one newer snapshot: directory contains %q", names)
	}
	mustTake(t, s, 12, 10)
	if names, _ := fs.List(dir); len(names) != 2 {
		t.Errorf("with two newer snapshots: directory contains %q", names)
	}
}

func rewrite(t *testing.T, fs vfs.FS, name string, change func([]byte) []byte) {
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
		mustTake(t, s, index, 3*blockBytes)
	}
	if got := fmt.Sprint(indexes(t, s)); got != "[4 3]" {
		t.Errorf("kept %s", got)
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
		k, err := s.Create(raft.SnapshotVersionMax, uint64(i+1), 1, members, 1, nil)
		if err != nil {
			b.Fatal(err)
		}
		if _, err := k.Write(data); err != nil {
			b.Fatal(err)
		}
		if err := k.Close(); err != nil {
			b.Fatal(err)
		}
		_, r, err := s.Open(k.ID())
		if err != nil {
			b.Fatal(err)
		}
		if got, err := io.Copy(io.Discard, r); err != nil || got != n {
			b.Fatal(got, err)
		}
		r.Close()
	}
}

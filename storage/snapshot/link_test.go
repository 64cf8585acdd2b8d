package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

const linkedFileBytes = 3000

// createSourceFile creates a synced file to be linked, with extra bytes after linkedFileBytes.
func createSourceFile(t testing.TB, fs vfs.FS, number uint64) string {
	t.Helper()
	name := fmt.Sprintf("/data/origin-%d", number)
	f, err := fs.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(append(stateData(number, linkedFileBytes), "and more"...)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.Close(), fs.SyncDir("/data")); err != nil {
		t.Fatal(err)
	}
	return name
}

// takeLinkedSnapshot takes a snapshot with n bytes of state, and links the source files index-1 and index.
func takeLinkedSnapshot(s *Store, index uint64, n int) error {
	sink, err := s.Create(raft.SnapshotVersionMax, index, 3, testConfiguration, 1, nil)
	if err != nil {
		return err
	}
	for _, number := range []uint64{index - 1, index} {
		name := fmt.Sprintf("%d.seg", number)
		err := sink.(*Sink).Link(name, fmt.Sprintf("/data/origin-%d", number), linkedFileBytes, name)
		if err != nil {
			return errors.Join(err, sink.Cancel())
		}
	}
	if _, err := sink.Write(stateData(index, n)); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// wantLinked checks the state and the linked files of every listed snapshot.
func wantLinked(t testing.TB, s *Store, n int) {
	t.Helper()
	metas, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range metas {
		want := stateData(m.Index, n)
		r, err := s.LocalOpen(m.ID)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("snapshot %d: state of %d bytes, %v", m.Index, len(got), err)
		}
		for i, f := range r.Files() {
			number := m.Index - 1 + uint64(i)
			if got := readFile(t, s.fs, path.Join(r.Folder(), f.Name)); !bytes.HasPrefix(got, stateData(number, linkedFileBytes)) ||
				f != (File{fmt.Sprintf("%d.seg", number), linkedFileBytes, fmt.Sprintf("%d.seg", number)}) {
				t.Fatalf("snapshot %d: file %+v has %d bytes", m.Index, f, len(got))
			}
		}
		if err := r.Close(); err != nil || len(r.Files()) != 2 {
			t.Fatalf("snapshot %d: %d files, %v", m.Index, len(r.Files()), err)
		}
		if got, err := readState(s, m.ID); err != nil || !bytes.Equal(got, want) || m.Size != int64(len(want)) {
			t.Fatalf("snapshot %d: read %d bytes of %d, %v", m.Index, len(got), m.Size, err)
		}
	}
}

func readFile(t testing.TB, fs vfs.FS, name string) []byte {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return b
}

func TestLinkedFilesBelongToTheSnapshot(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	for number := range uint64(11) {
		createSourceFile(t, fs, number)
	}
	for _, index := range []uint64{8, 9, 10} {
		if err := takeLinkedSnapshot(s, index, 2*blockBytes+9); err != nil {
			t.Fatal(err)
		}
	}
	for number := range uint64(11) { // the owner removes the originals
		if err := fs.Remove(fmt.Sprintf("/data/origin-%d", number)); err != nil {
			t.Fatal(err)
		}
	}
	wantLinked(t, s, 2*blockBytes+9)
	metas, _ := s.List()
	files, err := s.Files(metas[0].ID)
	if err != nil || len(files) != 2 || files[1].Name != "10.seg" {
		t.Errorf("Files = %+v, %v; want 9.seg and 10.seg", files, err)
	}
	if names, _ := fs.List(snapshotsDir); len(names) != 2 {
		t.Errorf("directory contains %q, want 2 snapshots", names)
	}
}

func TestCrashLeavesLinkedFilesIntact(t *testing.T) {
	const n = 1000
	for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseHalf, vfs.LoseNothing} {
		fs := newFS(t)
		s := openTestStore(t, fs)
		for number := range uint64(12) {
			createSourceFile(t, fs, number)
		}
		if err := errors.Join(takeLinkedSnapshot(s, 8, n), takeLinkedSnapshot(s, 9, n)); err != nil {
			t.Fatal(err)
		}
		var crashed []*vfs.Mem
		fs.Inject(func(vfs.Op, string) error {
			crashed = append(crashed, fs.Crash(loss))
			return nil
		})
		if err := takeLinkedSnapshot(s, 10, n); err != nil {
			t.Fatal(err)
		}
		fs.Inject(nil)
		for i, c := range append(crashed, fs.Crash(loss)) {
			s := openTestStore(t, c)
			got := listedIndexes(t, s)
			if len(got) == 0 || got[0] != 9 && got[0] != 10 || i == len(crashed) && got[0] != 10 {
				t.Fatalf("loss %d, before call %d: snapshots %v", loss, i, got)
			}
			wantLinked(t, s, n)
			if err := takeLinkedSnapshot(s, 11, n); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestIOErrorLeavesLinkedFilesIntact(t *testing.T) {
	const n = 1000
	for failAt := 0; ; failAt++ {
		fs := newFS(t)
		s := openTestStore(t, fs)
		for number := range uint64(12) {
			createSourceFile(t, fs, number)
		}
		if err := takeLinkedSnapshot(s, 9, n); err != nil {
			t.Fatal(err)
		}
		calls, failedOp := 0, vfs.Op("")
		fs.Inject(func(op vfs.Op, name string) error {
			if calls++; calls-1 == failAt {
				failedOp = op
				return errInjected
			}
			return nil
		})
		err := takeLinkedSnapshot(s, 10, n)
		fs.Inject(nil)
		if failedOp == "" {
			return
		}
		if err == nil && failedOp != vfs.OpList && failedOp != vfs.OpOpen && failedOp != vfs.OpRead && failedOp != vfs.OpClose {
			t.Errorf("%s failed, but no error was returned", failedOp)
		}
		for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseNothing} {
			s := openTestStore(t, fs.Crash(loss))
			if got := listedIndexes(t, s); len(got) == 0 || err == nil && got[0] != 10 {
				t.Fatalf("%s failed (%v): snapshots %v", failedOp, err, got)
			}
			wantLinked(t, s, n)
		}
	}
}

func TestLinkRejectsInvalidFile(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	from := createSourceFile(t, fs, 1)
	sink, err := s.Create(raft.SnapshotVersionMax, 5, 3, testConfiguration, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"", ".", "..", "../x", "a/b", `a\b`, ".hidden", stateFile, metaFile, strings.Repeat("x", fileNameMax+1)} {
		if err := sink.(*Sink).Link(name, from, 10, "id"); err == nil {
			t.Errorf("%q was linked", name)
		}
	}
	if sink.(*Sink).Link("a", from, 0, "id") == nil || sink.(*Sink).Link("a", from, 1, "") == nil {
		t.Error("a file without length or identity was linked")
	}
	if err := sink.Close(); err != nil {
		t.Errorf("Close after rejected links: %v", err)
	}
}

func TestFailedLinkFailsSnapshot(t *testing.T) {
	s := openTestStore(t, newFS(t))
	sink, err := s.Create(raft.SnapshotVersionMax, 5, 3, testConfiguration, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.(*Sink).Link("a", "/data/none", 10, "id"); err == nil {
		t.Error("a missing file was linked")
	}
	if err := sink.Close(); err == nil || len(listedIndexes(t, s)) != 0 {
		t.Errorf("Close = %v, snapshots = %v; want an error and none", err, listedIndexes(t, s))
	}
}

func TestOpenSnapshotIsRetainedUntilClose(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	for number := range uint64(13) {
		createSourceFile(t, fs, number)
	}
	mustTakeLinked := func(index uint64) {
		t.Helper()
		if err := takeLinkedSnapshot(s, index, 10); err != nil {
			t.Fatal(err)
		}
	}
	mustTakeLinked(9)
	metas, _ := s.List()
	_, first, err := s.Open(metas[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	second, err := s.LocalOpen(metas[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	for _, index := range []uint64{10, 11, 12} {
		mustTakeLinked(index)
	}
	if got := fmt.Sprint(listedIndexes(t, s)); got != "[12 11 9]" {
		t.Errorf("snapshots = %s, want [12 11 9]", got)
	}
	if err := errors.Join(second.Close(), second.Close()); err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(first); err != nil || len(b) != 10 {
		t.Errorf("read %d bytes, %v", len(b), err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(listedIndexes(t, s)); got != "[12 11]" {
		t.Errorf("snapshots after Close = %s, want [12 11]", got)
	}
}

func TestLinkedBytesBeforeAndAfterTrim(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	for number := range uint64(4) {
		createSourceFile(t, fs, number)
	}
	for _, index := range []uint64{1, 2} { // these link files 0 and 1, and 1 and 2
		if err := takeLinkedSnapshot(s, index, 10); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := s.LinkedBytes(); err != nil || n != 3*linkedFileBytes {
		t.Errorf("%d bytes are linked, %v; want three files", n, err)
	}
	if err := s.Trim(); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(listedIndexes(t, s)); got != "[2]" {
		t.Errorf("snapshots = %s, want [2]", got)
	}
	if n, err := s.LinkedBytes(); err != nil || n != 2*linkedFileBytes {
		t.Errorf("%d bytes are linked after Trim, %v; want two files", n, err)
	}
	wantLinked(t, s, 10)
}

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

// peerFile describes a file of a peer's snapshot. Its content is derived from number.
func peerFile(number uint64, bytes int64) File {
	return File{Name: fmt.Sprintf("%016x-abcdefgh.seg", number), Bytes: bytes, ID: fmt.Sprintf("id-%d", number)}
}

func peerFileContent(f File) []byte {
	var number uint64
	fmt.Sscanf(f.ID, "id-%d", &number)
	return stateData(number, 1<<13)[:f.Bytes]
}

// downloadMissing writes the missing files of a Receiver, in small pieces.
func downloadMissing(rcv *Receiver) (bytes int64, err error) {
	for _, missing := range rcv.Missing() {
		want := peerFileContent(missing.File)
		for off := missing.From; off < missing.Bytes; {
			n := min(1000, missing.Bytes-off)
			if err := rcv.WriteAt(missing.Index, want[off:off+n], off); err != nil {
				return bytes, err
			}
			off += n
			bytes += n
		}
		if err := rcv.Finish(missing.Index); err != nil {
			return bytes, err
		}
	}
	return bytes, nil
}

// installSnapshot copies r into a new snapshot, as Raft does with a peer's snapshot.
func installSnapshot(s *Store, index uint64, r io.Reader) error {
	sink, err := s.Create(raft.SnapshotVersionMax, index, 3, testConfiguration, 1, nil)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, r); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// receiveSnapshot transfers, installs and restores a snapshot.
func receiveSnapshot(s *Store, index uint64, stateBytes int, files ...File) (pulled int64, err error) {
	rcv, err := s.StartReceive(files, unlimitedSpace)
	if err != nil {
		return 0, err
	}
	installed := false
	defer func() { err = errors.Join(err, rcv.Close(installed)) }()
	if pulled, err = downloadMissing(rcv); err != nil {
		return pulled, err
	}
	if err := rcv.WriteState(bytes.NewReader(stateData(index, stateBytes)), int64(stateBytes)); err != nil {
		return pulled, err
	}
	r, err := rcv.Offer(index, 3)
	if err != nil {
		return pulled, err
	}
	err = installSnapshot(s, index, r)
	if installed = err == nil; installed {
		s.MarkRestored()
	}
	return pulled, err
}

// wantReceived checks that each snapshot has all of its state and files.
func wantReceived(t testing.TB, s *Store, n int) {
	t.Helper()
	metas, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range metas {
		r, err := s.LocalOpen(m.ID)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(r); err != nil || !bytes.Equal(b, stateData(m.Index, n)) {
			t.Fatalf("snapshot %d: state of %d bytes, %v", m.Index, len(b), err)
		}
		for _, f := range r.Files() {
			if got := readFile(t, s.fs, path.Join(r.Folder(), f.Name)); !bytes.HasPrefix(got, peerFileContent(f)) {
				t.Fatalf("snapshot %d: %s has the wrong content", m.Index, f.Name)
			}
		}
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func unlimitedSpace(int64) error { return nil }

func stagedFiles(s *Store) []string {
	names, _ := s.fs.List(s.stagingDir())
	return names
}

func TestReceiveTransfersOnlyMissingData(t *testing.T) {
	s := openTestStore(t, newFS(t))
	for _, c := range []struct {
		name   string
		index  uint64
		files  []File
		pulled int64
	}{
		{"no local files", 10, []File{peerFile(1, 5000), peerFile(2, 3000)}, 8000},
		{"one local file with another name", 20, []File{{"x.seg", 5000, "id-1"}, peerFile(3, 700)}, 700},
		{"one file has grown", 30, []File{peerFile(1, 5000), peerFile(3, 1500)}, 800},
		{"one file was longer, and one is new", 40, []File{peerFile(3, 900), peerFile(4, 100)}, 100},
		{"all files are local", 50, []File{peerFile(3, 1500), peerFile(4, 100)}, 0},
	} {
		got, err := receiveSnapshot(s, c.index, 100, c.files...)
		if err != nil || got != c.pulled {
			t.Fatalf("%s: pulled %d bytes, want %d; %v", c.name, got, c.pulled, err)
		}
		if left := stagedFiles(s); len(left) != 0 {
			t.Fatalf("%s: left behind %q", c.name, left)
		}
		if got := listedIndexes(t, s); got[0] != c.index {
			t.Fatalf("%s: snapshots %v", c.name, got)
		}
		wantReceived(t, s, 100)
	}
}

func TestReceiveResumesEarlierAttempt(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	receivePartly := func(files []File, bytes ...int) { // the last file is not finished
		rcv, err := s.StartReceive(files, unlimitedSpace)
		if err != nil {
			t.Fatal(err)
		}
		for i, n := range bytes {
			if err := rcv.WriteAt(i, peerFileContent(files[i])[:n], 0); err != nil {
				t.Fatal(err)
			}
			if i < len(bytes)-1 {
				if err := rcv.Finish(i); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := rcv.Close(false); err != nil {
			t.Fatal(err)
		}
	}
	missing := func(files ...File) (summary string) {
		rcv, err := s.StartReceive(files, unlimitedSpace)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range rcv.Missing() {
			summary += fmt.Sprintf("%s from %d;", file.ID, file.From)
		}
		if err := rcv.Close(false); err != nil {
			t.Fatal(err)
		}
		return summary
	}
	files := []File{peerFile(1, 500), peerFile(2, 800)}
	receivePartly(files, 500, 300)
	if got := missing(files...); got != "id-2 from 300;" {
		t.Errorf("missing after an interruption: %s; want id-2 from 300", got)
	}
	if got := missing(peerFile(1, 600), peerFile(2, 800), peerFile(3, 10)); got != "id-1 from 500;id-2 from 300;id-3 from 0;" {
		t.Errorf("missing for a later snapshot: %s; want the new parts of all files", got)
	}
	if got := missing(peerFile(1, 400), peerFile(2, 200)); got != "" {
		t.Errorf("missing for an earlier snapshot: %s; want nothing", got)
	}
	receivePartly(files, 500, 300)
	s = openTestStore(t, fs.Crash(vfs.LoseAll))
	if got := missing(files...); got != "id-2 from 0;" {
		t.Errorf("missing after a crash: %s; want id-2 from 0", got)
	}
	if got := missing(peerFile(2, 800)); got != "id-2 from 0;" || len(stagedFiles(s)) != 0 {
		t.Errorf("unneeded staged files remain: %q", stagedFiles(s))
	}
	receivePartly(files, 500, 300)
	mustTakeSnapshot(t, s, 70, 10)
	if left := stagedFiles(s); len(left) != 0 {
		t.Errorf("a later snapshot leaves %q", left)
	}
}

// The space that StartReceive requests includes the copy of the local prefix of a file that has grown.
func TestReceiveWritesNothingWithoutSpace(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	if _, err := receiveSnapshot(s, 10, 100, peerFile(1, 5000), peerFile(2, 100)); err != nil {
		t.Fatal(err)
	}
	errNoSpace := errors.New("no room")
	files := []File{peerFile(1, 6000), peerFile(2, 100), peerFile(3, 10)}
	written := 0
	fs.Inject(func(op vfs.Op, name string) error {
		if op == vfs.OpWrite || op == vfs.OpCreate {
			written++
		}
		return nil
	})
	need := int64(0)
	if _, err := s.StartReceive(files, func(bytes int64) error { need = bytes; return errNoSpace }); !errors.Is(err, errNoSpace) {
		t.Errorf("err = %v, want errNoSpace", err)
	}
	if written > 0 || need != 6010 {
		t.Errorf("writes = %d, bytes requested = %d; want 0, 6010", written, need)
	}
	fs.Inject(nil)
	if pulled, err := receiveSnapshot(s, 20, 100, files...); err != nil || pulled != 1010 {
		t.Errorf("with enough space: pulled %d bytes, want 1010; %v", pulled, err)
	}
	wantReceived(t, s, 100)
}

func TestCrashDuringReceiveLeavesIntactSnapshots(t *testing.T) {
	const n = 1000
	files := []File{peerFile(2, 4000), peerFile(3, 2500), peerFile(4, 10)}
	for _, loss := range []vfs.Loss{vfs.LoseAll, vfs.LoseHalf, vfs.LoseNothing} {
		fs := newFS(t)
		s := openTestStore(t, fs)
		if _, err := receiveSnapshot(s, 9, n, peerFile(1, 300), peerFile(2, 1500)); err != nil {
			t.Fatal(err)
		}
		var crashed []*vfs.Mem
		fs.Inject(func(vfs.Op, string) error {
			crashed = append(crashed, fs.Crash(loss))
			return nil
		})
		if _, err := receiveSnapshot(s, 10, n, files...); err != nil {
			t.Fatal(err)
		}
		fs.Inject(nil)
		for i, c := range append(crashed, fs.Crash(loss)) {
			s := openTestStore(t, c)
			got := listedIndexes(t, s)
			if len(got) == 0 || got[0] != 9 && got[0] != 10 || i == len(crashed) && got[0] != 10 {
				t.Fatalf("loss %d, before call %d: snapshots %v", loss, i, got)
			}
			wantReceived(t, s, n)
			if _, err := receiveSnapshot(s, 11, n, files...); err != nil {
				t.Fatalf("loss %d, before call %d: the next try: %v", loss, i, err)
			}
			wantReceived(t, s, n)
		}
	}
}

func TestReceiveCanBeRetriedAfterIOError(t *testing.T) {
	const n = 1000
	files := []File{peerFile(2, 4000), peerFile(3, 2500)}
	for failAt := 0; ; failAt++ {
		fs := newFS(t)
		s := openTestStore(t, fs)
		if _, err := receiveSnapshot(s, 9, n, peerFile(1, 300), peerFile(2, 1500)); err != nil {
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
		_, err := receiveSnapshot(s, 10, n, files...)
		fs.Inject(nil)
		if failedOp == "" {
			return
		}
		if got := listedIndexes(t, s); err == nil && got[0] != 10 {
			t.Fatalf("%s failed without an error; snapshots = %v", failedOp, got)
		}
		wantReceived(t, s, n)
		if _, err := receiveSnapshot(s, 11, n, files...); err != nil {
			t.Fatalf("after %s failed: %v", failedOp, err)
		}
		wantReceived(t, s, n)
		s = openTestStore(t, fs.Crash(vfs.LoseAll))
		if got := listedIndexes(t, s); len(got) == 0 || got[0] != 11 {
			t.Fatalf("after %s failed, and a crash: %v", failedOp, got)
		}
		wantReceived(t, s, n)
	}
}

func TestReceiveRejectsInvalidFiles(t *testing.T) {
	for _, c := range []struct {
		name  string
		files []File
	}{
		{"a path", []File{{"../../../etc/passwd.seg", 10, "a"}}},
		{"another folder", []File{{"a/b.seg", 10, "a"}}},
		{"the folder itself", []File{{".", 10, "a"}}},
		{"a hidden file", []File{{".seg", 10, "a"}}},
		{"the state's file", []File{{stateFile, 10, "a"}}},
		{"the metadata file", []File{{metaFile, 10, "a"}}},
		{"not a segment", []File{{"a.bin", 10, "a"}}},
		{"control characters", []File{{"a\x00b.seg", 10, "a"}}},
		{"no name", []File{{"", 10, "a"}}},
		{"a long name", []File{{strings.Repeat("a", 300) + ".seg", 10, "a"}}},
		{"no identity", []File{{"a.seg", 10, ""}}},
		{"a long identity", []File{{"a.seg", 10, strings.Repeat("a", 300)}}},
		{"no bytes", []File{{"a.seg", 0, "a"}}},
		{"negative size", []File{{"a.seg", -1, "a"}}},
		{"excessive size", []File{{"a.seg", 1<<63 - 1, "a"}}},
		{"a name twice", []File{{"a.seg", 10, "a"}, {"a.seg", 10, "b"}}},
		{"an identity twice", []File{{"a.seg", 10, "a"}, {"b.seg", 10, "a"}}},
	} {
		fs := newFS(t)
		s := openTestStore(t, fs)
		if _, err := s.StartReceive(c.files, unlimitedSpace); !errors.Is(err, ErrRefused) {
			t.Errorf("%s: StartReceive = %v, want ErrRefused", c.name, err)
		}
		if names, _ := fs.List("/data"); len(names) != 1 {
			t.Errorf("%s: directory contains %q", c.name, names)
		}
	}
	s := openTestStore(t, newFS(t)) // an ID is never used as a path
	if _, err := receiveSnapshot(s, 10, 10, File{"a.seg", 10, "../../x"}); err != nil {
		t.Error(err)
	}
}

func TestReceiveRejectsWrongStateSize(t *testing.T) {
	s := openTestStore(t, newFS(t))
	for _, bytesSent := range []int{0, 9, 11, 5000} {
		rcv, err := s.StartReceive(nil, unlimitedSpace)
		if err != nil {
			t.Fatal(err)
		}
		if err := rcv.WriteState(bytes.NewReader(make([]byte, bytesSent)), 10); !errors.Is(err, ErrRefused) {
			t.Errorf("%d bytes instead of 10: %v", bytesSent, err)
		}
		if err := rcv.Close(false); err != nil {
			t.Fatal(err)
		}
	}
}

func TestClosedReceiverFailsInstall(t *testing.T) {
	s := openTestStore(t, newFS(t))
	rcv, err := s.StartReceive([]File{peerFile(1, 100)}, unlimitedSpace)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.StartReceive(nil, unlimitedSpace); !errors.Is(err, errAlreadyReceiving) {
		t.Errorf("second StartReceive = %v, want errAlreadyReceiving", err)
	}
	if _, err := downloadMissing(rcv); err != nil {
		t.Fatal(err)
	}
	if err := rcv.WriteState(bytes.NewReader(stateData(10, 100)), 100); err != nil {
		t.Fatal(err)
	}
	r, err := rcv.Offer(10, 3)
	if err != nil {
		t.Fatal(err)
	}
	mustTakeSnapshot(t, s, 10, 100) // a local snapshot at the same index gets no files
	if metas, _ := s.List(); len(metas) != 1 {
		t.Fatal(metas)
	} else if files, _ := s.Files(metas[0].ID); len(files) != 0 {
		t.Errorf("this node's own snapshot has %v", files)
	}
	if err := rcv.Close(false); err != nil {
		t.Fatal(err)
	}
	if err := installSnapshot(s, 10, r); !errors.Is(err, errReceiverClosed) {
		t.Errorf("install after Close = %v, want errReceiverClosed", err)
	}
	if got := len(listedIndexes(t, s)); got != 1 {
		t.Errorf("got %d snapshots, want 1", got)
	}
}

func TestTruncatedLinkedFileQuarantinesSnapshot(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	if _, err := receiveSnapshot(s, 10, 10, peerFile(1, 100)); err != nil {
		t.Fatal(err)
	}
	metas, _ := s.List()
	modifyFile(t, fs, path.Join(snapshotsDir, metas[0].ID, peerFile(1, 100).Name), func(b []byte) []byte { return b[:50] })
	r, err := s.LocalOpen(metas[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	f, err := r.OpenFile(0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.ReadAt(make([]byte, 50), 0); err != nil {
		t.Error(err)
	}
	if _, err := f.ReadAt(make([]byte, 51), 0); !errors.Is(err, ErrDamaged) || len(listedIndexes(t, s)) != 0 {
		t.Errorf("ReadAt = %v, snapshots = %v; want ErrDamaged and none", err, listedIndexes(t, s))
	}
}

func TestFileNotMatchingIDIsRejected(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	s.CheckFiles(func(f io.ReaderAt, n int64, id string) error {
		b := make([]byte, n)
		if _, err := f.ReadAt(b, 0); err != nil || !bytes.Equal(b, peerFileContent(File{Bytes: n, ID: id})) {
			return errInjected
		}
		return nil
	})
	rcv, err := s.StartReceive([]File{peerFile(1, 100)}, unlimitedSpace)
	if err != nil {
		t.Fatal(err)
	}
	err = rcv.WriteAt(0, make([]byte, 100), 0)
	if err := errors.Join(err, rcv.Finish(0)); !errors.Is(err, errInjected) {
		t.Errorf("file with wrong content: %v", err)
	}
	if err := rcv.Close(false); err != nil || len(stagedFiles(s)) != 0 {
		t.Errorf("Close = %v, staged files = %q; want none", err, stagedFiles(s))
	}
	if _, err := receiveSnapshot(s, 10, 10, peerFile(1, 100), peerFile(2, 50)); err != nil {
		t.Fatal(err)
	}
	metas, _ := s.List()
	modifyFile(t, fs, path.Join(snapshotsDir, metas[0].ID, peerFile(1, 100).Name), func(b []byte) []byte { b[7] ^= 1; return b })
	if pulled, err := receiveSnapshot(s, 20, 10, peerFile(1, 100), peerFile(2, 50)); err != nil || pulled != 100 {
		t.Errorf("corrupt local file: pulled %d bytes, %v", pulled, err)
	}
	if got := listedIndexes(t, s); got[0] != 20 {
		t.Errorf("snapshots = %v", got)
	}
}

func TestPartialFileRestartsAfterSyncError(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	big := File{Name: "a.seg", Bytes: 2 * partSyncBytes, ID: "big"}
	rcv, err := s.StartReceive([]File{big}, unlimitedSpace)
	if err != nil {
		t.Fatal(err)
	}
	fs.Inject(func(op vfs.Op, name string) error {
		if op == vfs.OpSync {
			return errInjected
		}
		return nil
	})
	if err := rcv.WriteAt(0, make([]byte, partSyncBytes), 0); !errors.Is(err, errInjected) {
		t.Errorf("WriteAt = %v, want the injected error", err)
	}
	fs.Inject(nil)
	if err := rcv.Close(false); err != nil {
		t.Fatal(err)
	}
	rcv, err = s.StartReceive([]File{big}, unlimitedSpace)
	if err != nil || rcv.Missing()[0].From != 0 {
		t.Errorf("resume offset = %d, %v; want 0", rcv.Missing()[0].From, err)
	}
}

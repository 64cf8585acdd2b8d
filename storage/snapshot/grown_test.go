package snapshot

import (
	"bytes"
	"io"
	"path"
	"testing"
)

// A stream's replica appends to the files of its snapshots without a sync, so a power failure can leave
// arbitrary data at their end. A transfer must not reuse those bytes.
func TestBytesAppendedToStagedFileAreIgnored(t *testing.T) {
	s := openTestStore(t, newFS(t))
	if _, err := receiveSnapshot(s, 10, 100, peerFile(1, 1000)); err != nil {
		t.Fatal(err)
	}
	interrupted, err := s.StartReceive([]File{peerFile(1, 1000)}, unlimitedSpace) // links this node's own file
	if err != nil {
		t.Fatal(err)
	}
	if err := interrupted.Close(false); err != nil {
		t.Fatal(err)
	}
	stagedFile, err := s.fs.Edit(path.Join(s.stagingDir(), stagedFiles(s)[0]))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stagedFile.WriteAt(make([]byte, 2000), 1000); err != nil {
		t.Fatal(err)
	}
	stagedFile.Close()

	if pulled, err := receiveSnapshot(s, 20, 100, peerFile(1, 2500)); err != nil || pulled != 1500 {
		t.Errorf("pulled %d bytes, want 1500; %v", pulled, err)
	}
	wantReceived(t, s, 100)
}

// A corrupt local file must not be reused as the prefix of a longer one. Otherwise every attempt would copy
// the corruption and then fail the check of the complete file.
func TestCorruptPrefixIsDownloadedAgain(t *testing.T) {
	fs := newFS(t)
	s := openTestStore(t, fs)
	s.VerifyFiles(Verifier{Check: func(f io.ReaderAt, n int64, id string) error {
		b := make([]byte, n)
		if _, err := f.ReadAt(b, 0); err != nil || !bytes.Equal(b, peerFileContent(File{Bytes: n, ID: id})) {
			return errInjected
		}
		return nil
	}})
	if _, err := receiveSnapshot(s, 10, 100, peerFile(1, 1000)); err != nil {
		t.Fatal(err)
	}
	metas, _ := s.List()
	modifyFile(t, fs, path.Join(snapshotsDir, metas[0].ID, peerFile(1, 1000).Name), func(b []byte) []byte { b[7] ^= 1; return b })
	if pulled, err := receiveSnapshot(s, 20, 100, peerFile(1, 2500)); err != nil || pulled != 2500 {
		t.Errorf("pulled %d bytes, want 2500; %v", pulled, err)
	}
}

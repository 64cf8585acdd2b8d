package snapshot

import (
	"path"
	"testing"
)

// A stream's replica appends to the files of its snapshots. Those bytes are not synced, so a power cut
// can leave anything there.
func TestBytesAppendedToAGatheredFileAreNotTrusted(t *testing.T) {
	s := open(t, newFS(t))
	if _, err := receive(s, 10, 100, sent(1, 1000)); err != nil {
		t.Fatal(err)
	}
	interrupted, err := s.Arrive([]File{sent(1, 1000)}, anyRoom) // links this node's own file
	if err != nil {
		t.Fatal(err)
	}
	if err := interrupted.Close(false); err != nil {
		t.Fatal(err)
	}
	own, err := s.fs.Edit(path.Join(s.incoming(), gathered(s)[0]))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := own.WriteAt(make([]byte, 2000), 1000); err != nil {
		t.Fatal(err)
	}
	own.Close()

	if pulled, err := receive(s, 20, 100, sent(1, 2500)); err != nil || pulled != 1500 {
		t.Errorf("pulled %d bytes, want 1500; %v", pulled, err)
	}
	wantReceived(t, s, 100)
}

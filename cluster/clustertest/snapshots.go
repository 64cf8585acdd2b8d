package clustertest

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"

	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// Snapshots returns an empty in-memory snapshot store.
func Snapshots(t testing.TB) *snapshot.Store {
	t.Helper()
	return SnapshotsIn(t, vfs.NewMem())
}

// SnapshotsIn opens a snapshot store in fs.
func SnapshotsIn(t testing.TB, fs vfs.FS) *snapshot.Store {
	t.Helper()
	if err := errors.Join(fs.MkdirAll("/group"), fs.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	s, err := snapshot.Open(fs, "/group/snapshots", 2, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Segment returns the description of a snapshot's segment file.
func Segment(number, bytes int) snapshot.File {
	return snapshot.File{Name: fmt.Sprintf("%016x-aaaaaaaa.seg", number), Bytes: int64(bytes), ID: fmt.Sprint("segment ", number)}
}

// SegmentData returns deterministic content for a segment or a snapshot's state.
func SegmentData(number, bytes int) []byte {
	b := make([]byte, bytes)
	rand.NewChaCha8([32]byte{byte(number), byte(number >> 8)}).Read(b)
	return b
}

// SegmentNumber returns the number that was passed to Segment.
func SegmentNumber(f snapshot.File) (number int) {
	fmt.Sscanf(f.ID, "segment %d", &number)
	return number
}

package raftlog

import (
	"testing"

	"warren/storage/vfs"
)

// findBatches reads the file in pieces of readAheadBytes. A batch record may start at any multiple of 8, and
// may span two pieces.
func TestFindBatchesAtAnyOffset(t *testing.T) {
	const size, seed = 2*readAheadBytes + 4<<10, 7
	const staleOffset = 2 << 10 // offset of a stale record from before recycling
	for name, fs := range map[string]vfs.FS{"in memory": vfs.NewMem(), "on disk": vfs.OS{}} {
		dir := "/"
		if name == "on disk" {
			dir = t.TempDir() + "/"
		}
		for _, off := range []int64{
			headerBytes, readAheadBytes - recordHeaderBytes, readAheadBytes - 8, readAheadBytes, readAheadBytes + headerBytes, 4096*300 - 8, size - recordHeaderBytes,
		} {
			f, err := fs.Create(dir + "wal")
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Allocate(size); err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt(appendControlRecord(nil, kindBatch, 0, staleOffset, 0, seed+1), staleOffset); err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt(appendControlRecord(nil, kindBatch, 0, uint64(off), 0, seed), off); err != nil {
				t.Fatal(err)
			}
			r := &readAheadReader{f: f, size: size}
			if first, end, err := r.findBatches(headerBytes, seed); err != nil || first != off || end != off+recordHeaderBytes {
				t.Errorf("%s: record at %d: findBatches = %d, %d, %v", name, off, first, end, err)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

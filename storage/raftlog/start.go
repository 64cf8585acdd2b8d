package raftlog

import (
	"errors"
	"fmt"

	"warren/storage/vfs"
)

// Opening the WAL always creates a file. A node must be able to start on a full disk, because space is freed
// only when its consumers drain the queues. On a full disk, the unused preallocation of the last file is
// therefore released, and the new file is sized to fit the free space.

const (
	// headroomMax is the space that a new file leaves free for the node's other files: the metadata log,
	// votes and directories.
	headroomMax = 4 << 20
	// firstFileMin is the minimum size of the file created at startup. It has space for deletions.
	firstFileMin = 4 * vfs.PageBytes
)

func headroomFor(fileBytes int64) int64 { return min(headroomMax, fileBytes/4) }

// allocateWithHeadroom preallocates a new file, and fails if that would leave no headroom on the disk.
func allocateWithHeadroom(f vfs.File, size int64) error {
	s, ok := f.(vfs.Shrinker)
	if !ok {
		return f.Allocate(size)
	}
	if err := f.Allocate(size + headroomFor(size)); err != nil {
		return err
	}
	return s.Shrink(size)
}

// createFirstFile creates the first file after startup.
func (w *WAL) createFirstFile() (*walFile, error) {
	size := w.opts.FileBytes
	f, err := w.recycler.createFile(size)
	if !vfs.IsFull(err) {
		return f, err
	}
	if shrinkErr := w.shrinkLastFile(); shrinkErr != nil {
		return nil, errors.Join(err, shrinkErr)
	}
	for ; vfs.IsFull(err) && size >= firstFileMin; size = (size - size/8) &^ (vfs.PageBytes - 1) {
		if f, err = w.recycler.createFile(size); err == nil {
			w.opts.Log.Warn("disk is full; the Raft log is using its preallocated space", "dir", w.dir, "file_kib", size>>10)
		}
	}
	if vfs.IsFull(err) {
		err = fmt.Errorf("free some space on this disk (a few MiB are enough to start): %w", err)
	}
	return f, err
}

// shrinkLastFile releases the unused blocks of the last file. This is crash-safe: recovery has made its records
// durable, later bytes are ignored, the file is never written again, and it reads the same at either size. A
// corrupt log is left unchanged, because its end is uncertain.
func (w *WAL) shrinkLastFile() error {
	if len(w.files) == 0 || w.walCorruption != nil {
		return nil
	}
	last, end := w.files[len(w.files)-1], (w.prevEnd+vfs.PageBytes-1)&^(vfs.PageBytes-1)
	s, ok := last.f.(vfs.Shrinker)
	if !ok || end >= last.size {
		return nil
	}
	if err := s.Shrink(end); err != nil {
		return fmt.Errorf("%s: %w", last.path, err)
	}
	last.size = end
	return last.f.Sync() // some file systems free the blocks only then
}

package raftlog

import (
	"errors"
	"fmt"

	"warren/storage/vfs"
)

// Every start begins a file, and a node must start on a full disk: its consumers are the way out.
// The file that was written last has reserved blocks behind its end. These are given back, and the
// new file is as large as there is room.

const (
	// headroomMax is how much of the disk a new file leaves for the node's other files: the
	// metadata's log, votes, folders.
	headroomMax = 4 << 20
	// firstFileMin is the smallest file that a start begins. It has room for deletions.
	firstFileMin = 4 * vfs.PageBytes
)

// allocateWithHeadroom gives a new file its blocks, unless these would be the last of the disk.
func allocateWithHeadroom(f vfs.File, size int64) error {
	s, ok := f.(vfs.Shrinker)
	if !ok {
		return f.Allocate(size)
	}
	if err := f.Allocate(size + min(headroomMax, size/4)); err != nil {
		return err
	}
	return s.Shrink(size)
}

// createFirstFile makes the file that this run begins with.
func (w *WAL) createFirstFile() (*walFile, error) {
	size := w.opts.FileBytes
	f, err := w.recycler.createFile(size)
	if !vfs.IsFull(err) {
		return f, err
	}
	if shrinkErr := w.shrinkLast(); shrinkErr != nil {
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

// shrinkLast gives back the blocks behind the end of the file that was written last. That is safe
// wherever the process dies: recovery has made all before the end durable, nothing behind it
// counts, the file is never written again, and it reads the same with either size. A damaged log
// stays as it is, because its end is not certain.
func (w *WAL) shrinkLast() error {
	if len(w.files) == 0 || w.damage != nil {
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

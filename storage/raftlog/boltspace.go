package raftlog

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

const (
	// boltHeadroom is the space that a Bolt with entries preallocates after its last page. On a full disk,
	// the headroom holds the entries that replace a deleted suffix. It also holds deletions, terms and votes,
	// for which bbolt writes new pages before it frees the old ones. The metadata entries of one request take
	// a tenth of the headroom. A file that stores only votes needs no headroom, because it reuses the pages
	// freed by an earlier vote.
	boltHeadroom = 1 << 20
	// boltEntryOverhead is the maximum size of an entry without its data.
	boltEntryOverhead = 256
)

// Pinned returns a channel that requests a snapshot when the file is larger than the disk's free space. The
// file never shrinks, but a snapshot lets new entries reuse the pages of old ones.
func (b *Bolt) Pinned() <-chan struct{} { return b.pinnedCh }

func (b *Bolt) requestSnapshotIfLowSpace(size int64) {
	if free, _, err := vfs.Space(filepath.Dir(b.path)); err == nil && free < uint64(size) {
		select {
		case b.pinnedCh <- struct{}{}:
		default:
		}
	}
}

// Reserve preallocates space for an entry with this data. On a full disk it fails as StoreLogs would.
func (b *Bolt) Reserve(data []byte) (diskFullErr error) {
	err := b.write("reserve room", func() error {
		err := b.preallocate([]*raft.Log{{Data: data}})
		if isDiskFullWrite(err) {
			diskFullErr, err = err, nil
		}
		return err
	})
	if wasFull := b.diskFull.Swap(diskFullErr != nil); diskFullErr != nil && !wasFull { // callers retry many times a second
		b.opts.Log.Error("disk is full", "operation", "preallocate space", "file", b.path, "err", diskFullErr)
	}
	return errors.Join(diskFullErr, err)
}

// preallocate ensures that logs fit without using the headroom, or fails like a write to a full disk. Entries
// without data may use half of the headroom. A new leader must store such an entry first, and without a
// metadata leader consumers could not drain queues to free disk space.
func (b *Bolt) preallocate(logs []*raft.Log) error {
	if b.suffixDeleted.Load() {
		return nil // the headroom exists for these entries
	}
	c := boltChecker{f: b.file}
	if _, err := c.readMetaPages(); err != nil {
		return nil // another transaction is being written; the next store checks again
	}
	neededBytes := int64(c.pageCount)*c.pageBytes + boltHeadroom
	if !slices.ContainsFunc(logs, func(l *raft.Log) bool { return len(l.Data) > 0 }) {
		neededBytes -= boltHeadroom / 2
	}
	for _, l := range logs {
		neededBytes += 2 * (int64(len(l.Data)) + boltEntryOverhead) // bbolt leaves pages half full
	}
	if neededBytes <= b.allocatedBytes.Load() {
		return nil
	}
	f := vfs.Wrap(b.file)              // reopening could fail for lack of descriptors
	size := neededBytes + boltHeadroom // allocate extra, so that this is rare
	err := f.Allocate(size)
	if vfs.IsFull(err) {
		size = neededBytes
		err = f.Allocate(size)
	}
	b.requestSnapshotIfLowSpace(size)
	if err == nil {
		err = f.Sync() // bbolt does the same when a file grows
	} else if vfs.IsFull(err) {
		return &fs.PathError{Op: "write", Path: b.path, Err: errors.Unwrap(err)}
	}
	if err == nil {
		b.allocatedBytes.Store(size)
	}
	return err
}

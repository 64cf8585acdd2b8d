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
	// boltHeadroom is what a Bolt with entries keeps behind its last page, with its
	// blocks reserved: what replaces a deleted end of the log has room there on a
	// full disk, and so has a deletion, a term or a vote, which bbolt writes as new
	// pages before it lets the old ones go. Entries of metadata that come in one
	// request take a tenth of it. (A file with nothing but votes needs none: the
	// pages of the vote before the last one are free, and were written once.)
	boltHeadroom = 1 << 20
	// boltEntryOverhead is what an entry may take besides its data.
	boltEntryOverhead = 256
)

// Pinned says that the file takes more of its disk than it leaves. It never shrinks, but
// has room for new entries where a snapshot lets old ones go.
func (b *Bolt) Pinned() <-chan struct{} { return b.pinned }

// requestSnapshotIfLowSpace asks for a snapshot, if that is so.
func (b *Bolt) requestSnapshotIfLowSpace(size int64) {
	if free, _, err := vfs.Space(filepath.Dir(b.path)); err == nil && free < uint64(size) {
		select {
		case b.pinned <- struct{}{}:
		default:
		}
	}
}

// Reserve makes room for an entry with this data, or returns the error with which a full disk would refuse it.
func (b *Bolt) Reserve(data []byte) (refusal error) {
	err := b.write("reserve room", func() error {
		err := b.preallocate([]*raft.Log{{Data: data}})
		if isDiskFullWrite(err) {
			refusal, err = err, nil
		}
		return err
	})
	if was := b.diskFull.Swap(refusal != nil); refusal != nil && !was { // callers retry many times a second
		b.opts.Log.Error("disk is full", "operation", "preallocate space", "file", b.path, "err", refusal)
	}
	return errors.Join(refusal, err)
}

// preallocate sees to it that entries leave that room as it is, or refuses them as
// a full disk does. Entries without data may take half of it: a leader begins with
// them, and consumers, who free the disk, need a leader of the metadata.
func (b *Bolt) preallocate(logs []*raft.Log) error {
	if b.truncated.Load() {
		return nil // it is for these
	}
	c := boltCheck{f: b.file}
	if _, err := c.readMetaPages(); err != nil {
		return nil // another transaction is just being written; the next entries look again
	}
	need := int64(c.pages)*c.pageBytes + boltHeadroom
	if !slices.ContainsFunc(logs, func(l *raft.Log) bool { return len(l.Data) > 0 }) {
		need -= boltHeadroom / 2
	}
	for _, l := range logs {
		need += 2 * (int64(len(l.Data)) + boltEntryOverhead) // bbolt leaves pages half full
	}
	if need <= b.allocated.Load() {
		return nil
	}
	f := vfs.Wrap(b.file)       // the process may have no descriptor left to open it again
	size := need + boltHeadroom // so that this is seldom
	err := f.Allocate(size)
	if vfs.IsFull(err) {
		size = need
		err = f.Allocate(size)
	}
	b.requestSnapshotIfLowSpace(size)
	if err == nil {
		err = f.Sync() // bbolt does the same when a file grows
	} else if vfs.IsFull(err) {
		return &fs.PathError{Op: "write", Path: b.path, Err: errors.Unwrap(err)}
	}
	if err == nil {
		b.allocated.Store(size)
	}
	return err
}

package raftlog

import (
	"errors"

	"github.com/hashicorp/raft"
)

// raftKeys are the keys that Raft v1.8.0 stores.
var raftKeys = [][]byte{[]byte("CurrentTerm"), []byte("LastVoteTerm"), []byte("LastVoteCand")}

// verify reads and verifies the whole file. A legacy file without checksums is upgraded instead.
func (b *Bolt) verify() error {
	_, err := b.Get(checksummedKey)
	switch {
	case err == nil:
		return b.verifyChecksums()
	case err.Error() != "not found": // raft-boltdb's error for a missing key
		return err
	}
	return b.addChecksums()
}

func (b *Bolt) verifyChecksums() error {
	for _, k := range raftKeys {
		if _, err := b.Get(k); err != nil && err.Error() != "not found" {
			return err
		}
	}
	first, last, err := b.bounds()
	if err != nil || first == 0 {
		return err
	}
	var l raft.Log
	b.contiguousFrom = first
	for i := first; i <= last; i++ {
		if err := b.readEntry(i, &l); errors.Is(err, raft.ErrLogNotFound) {
			b.contiguousFrom = i + 1 // a legitimate gap is covered by a snapshot
		} else if err != nil {
			return err
		}
	}
	return nil
}

// ContiguousFrom returns the index from which the log had no gaps when it was opened, or 0 if it was empty.
func (b *Bolt) ContiguousFrom() (uint64, error) { return b.contiguousFrom, nil }

func (b *Bolt) bounds() (first, last uint64, err error) {
	if first, err = b.FirstIndex(); err == nil {
		last, err = b.LastIndex()
	}
	return first, last, err
}

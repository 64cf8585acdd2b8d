package raftlog

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// upgradeBatchSize is how many entries of a legacy file get checksums per transaction.
const upgradeBatchSize = 64

// addChecksums upgrades a file without checksums. The marker key is set last, so an interrupted upgrade is repeated.
func (b *Bolt) addChecksums() error {
	if err := b.addValueChecksums(); err != nil {
		return err
	}
	if err := b.addEntryChecksums(); err != nil {
		return err
	}
	return b.setNoRetry(checksummedKey, []byte{1})
}

// setNoRetry is Set for use while opening the file. It fails on a full disk, and the next open resumes the
// upgrade.
func (b *Bolt) setNoRetry(k, v []byte) error {
	return b.write("seal "+string(k), func() error { return b.BoltStore.Set(k, valueWithChecksum(k, v)) })
}

func (b *Bolt) addValueChecksums() error {
	for _, k := range raftKeys {
		v, err := b.getRaw(k)
		if errors.Is(err, ErrDamaged) {
			return err
		}
		if err != nil {
			continue // the key is not set
		}
		if _, err := verifyValue(k, v); err == nil {
			continue // upgraded by an earlier attempt
		}
		if err := b.setNoRetry(k, v); err != nil {
			return err
		}
	}
	return nil
}

func (b *Bolt) addEntryChecksums() error {
	first, last, err := b.bounds()
	if err != nil || first == 0 {
		return err
	}
	b.contiguousFrom = first
	var batch []*raft.Log
	for i := first; i <= last; i++ {
		l := new(raft.Log)
		if err := b.runRecovering(func() error { return b.BoltStore.GetLog(i, l) }); errors.Is(err, raft.ErrLogNotFound) {
			b.contiguousFrom = i + 1
			continue
		} else if err != nil {
			return fmt.Errorf("entry %d: %w: %w", i, ErrDamaged, err)
		}
		if err := verifyEntry(i, l); err != nil {
			batch = append(batch, l)
		}
		if len(batch) == upgradeBatchSize || i == last {
			if err := b.write("seal entries", func() error { return b.BoltStore.StoreLogs(withChecksums(batch)) }); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	return nil
}

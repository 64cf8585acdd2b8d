package raftlog

import (
	"fmt"
	"runtime/debug"
)

// runRecovering runs one bbolt operation and converts a panic to ErrDamaged, so that only this group fails.
// bbolt panics on a corrupt page, and faults on a read error because the file is memory-mapped. It has
// committed nothing then, but may hold locks forever, so all later operations fail too.
//
// runRecovering cannot catch a panic during the rollback of a failed write, when bbolt reads all pages on
// another goroutine. The process then dies, and detects the corrupt page on restart.
func (b *Bolt) runRecovering(op func() error) (err error) {
	if cause := b.panicErr.Load(); cause != nil {
		return *cause
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			cause := fmt.Errorf("%s: %w: %v", b.path, ErrDamaged, p)
			b.panicErr.CompareAndSwap(nil, &cause)
			err = cause
		}
	}()
	return op()
}

// Close closes the file. After a panic in bbolt it leaks the mapping, but releases the file lock so that the
// file can be reopened.
func (b *Bolt) Close() error {
	if b.panicErr.Load() != nil {
		return b.file.Close()
	}
	return b.BoltStore.Close()
}

// verifyIfNoEntries verifies the page structure before a term or vote is written, because a corrupt page
// would crash the process in bbolt. It skips a file with log entries; one without them has only a few pages
// to check.
func (b *Bolt) verifyIfNoEntries() error {
	first, err := b.FirstIndex()
	if err == nil && first == 0 {
		err = checkBolt(b.path)
	}
	return err
}

func (b *Bolt) getRaw(k []byte) (v []byte, err error) {
	err = b.runRecovering(func() (err error) { v, err = b.BoltStore.Get(k); return err })
	return v, err
}

// FirstIndex implements raft.LogStore.
func (b *Bolt) FirstIndex() (index uint64, err error) {
	err = b.runRecovering(func() (err error) { index, err = b.BoltStore.FirstIndex(); return err })
	return index, err
}

// LastIndex implements raft.LogStore.
func (b *Bolt) LastIndex() (index uint64, err error) {
	err = b.runRecovering(func() (err error) { index, err = b.BoltStore.LastIndex(); return err })
	return index, err
}

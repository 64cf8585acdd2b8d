package vfs

import (
	"errors"
	"io"
	"io/fs"
)

// PartialFailure is returned by an injector to fail a write, sync or allocation with Err after half of the
// work is done. Other operations fail without effect.
type PartialFailure struct{ Err error }

func (h *PartialFailure) Error() string { return "half done: " + h.Err.Error() }

// Unwrap returns Err.
func (h *PartialFailure) Unwrap() error { return h.Err }

// LateFailure is returned by an injector to fail an operation with Err after it has taken full effect.
type LateFailure struct{ Err error }

func (d *LateFailure) Error() string { return "done: " + d.Err.Error() }

// Unwrap returns Err.
func (d *LateFailure) Unwrap() error { return d.Err }

// memFile is an open file of a Mem.
type memFile struct {
	fs     *Mem
	node   *memNode
	name   string
	offset int64
	closed bool
}

// injectAndLock runs the injector and acquires the lock, which the caller must release. It fails if the file
// is closed. For the results, see Mem.runInjector.
func (f *memFile) injectAndLock(op Op) (lateErr, err error) {
	lateErr, err = f.fs.runInjector(op, f.name)
	f.fs.mu.Lock()
	if f.closed {
		return nil, &fs.PathError{Op: string(op), Path: f.name, Err: fs.ErrClosed}
	}
	return lateErr, err
}

func (f *memFile) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.offset)
	f.offset += int64(n)
	if n > 0 {
		return n, nil
	}
	return n, err
}

func (f *memFile) ReadAt(b []byte, off int64) (int, error) {
	lateErr, err := f.injectAndLock(OpRead)
	defer f.fs.mu.Unlock()
	if err := errors.Join(err, lateErr); err != nil {
		return 0, err
	}
	if off >= int64(len(f.node.data)) {
		return 0, io.EOF
	}
	n := copy(b, f.node.data[off:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) Write(b []byte) (int, error) { return f.write(b, -1) }

func (f *memFile) WriteAt(b []byte, off int64) (int, error) { return f.write(b, int(off)) }

// write writes at off, or appends if off is negative.
func (f *memFile) write(b []byte, off int) (int, error) {
	lateErr, err := f.injectAndLock(OpWrite)
	defer f.fs.mu.Unlock()
	if off < 0 {
		off = len(f.node.data)
	}
	if b, err = completedPart(b, err); len(b) > 0 {
		f.node.write(b, off)
	}
	if err == nil {
		err = lateErr
	}
	return len(b), err
}

// completedPart returns the part of b that takes effect when the injector returned err.
func completedPart[T any](b []T, err error) ([]T, error) {
	var partial *PartialFailure
	switch {
	case errors.As(err, &partial):
		return b[:len(b)/2], partial.Err
	case err != nil:
		return nil, err
	}
	return b, nil
}

func (f *memFile) SyncData() error { return f.Sync() }

func (f *memFile) DropCache() error { return nil }

func (f *memFile) BypassCache() {}

func (f *memFile) Data(off int64) (int64, error) { return off, nil }

// WriteOut implements File. The data may still be in the disk's volatile cache, so a crash can lose it. As
// with Sync, no later sync writes the data of a failed call.
func (f *memFile) WriteOut(int64, int64) error {
	lateErr, err := f.injectAndLock(OpWriteOut)
	defer f.fs.mu.Unlock()
	if err = errors.Join(err, lateErr); err == nil || f.closed {
		return err
	}
	n := f.node
	n.lostWrites, n.unsyncedWrites = append(n.lostWrites, n.unsyncedWrites...), nil
	return err
}

func (f *memFile) Allocate(size int64) error {
	lateErr, err := f.injectAndLock(OpAllocate)
	defer f.fs.mu.Unlock()
	zeros, err := completedPart(make([]byte, max(0, int(size)-len(f.node.data))), err)
	if len(zeros) > 0 {
		f.node.write(zeros, len(f.node.data))
	}
	if err == nil {
		err = lateErr
	}
	return err
}

// Sync implements File. As with a real fsync, later syncs neither write nor report the data of a failed one,
// although it stays readable until a power failure.
func (f *memFile) Sync() error {
	lateErr, err := f.injectAndLock(OpSync)
	defer f.fs.mu.Unlock()
	if f.closed {
		return err
	}
	n := f.node
	syncedWrites, err := completedPart(n.unsyncedWrites, err)
	if n.truncated && err == nil {
		n.syncedData, n.truncated = nil, false
	}
	for _, s := range syncedWrites {
		n.persist(s)
	}
	n.lostWrites = append(n.lostWrites, n.unsyncedWrites[len(syncedWrites):]...)
	n.unsyncedWrites = nil
	if err == nil {
		err = lateErr
	}
	return err
}

func (f *memFile) Size() (int64, error) {
	lateErr, err := f.injectAndLock(OpSize)
	defer f.fs.mu.Unlock()
	return int64(len(f.node.data)), errors.Join(err, lateErr)
}

// Close implements io.Closer. The file is closed even if Close returns an error.
func (f *memFile) Close() error {
	lateErr, err := f.injectAndLock(OpClose)
	defer f.fs.mu.Unlock()
	if !f.closed {
		f.closed = true
		f.fs.openFiles--
	}
	return errors.Join(err, lateErr)
}

package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// SyncData is File.SyncData.
func (f *osFile) SyncData() error {
	return again("fdatasync", func() error { return unix.Fdatasync(int(f.Fd())) })
}

// WriteOut is File.WriteOut. Where the file system cannot, the sync has it all
// to do.
func (f *osFile) WriteOut(from, to int64) error {
	const all = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	if to <= from {
		return nil // none is no length that the call has: it would take all of the file
	}
	err := again("sync_file_range", func() error { return unix.SyncFileRange(int(f.Fd()), from, to-from, all) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.ESPIPE) {
		return nil
	}
	return err
}

// DropCache is File.DropCache.
func (f *osFile) DropCache() error {
	return os.NewSyscallError("fadvise", unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// openDirect opens a file for writes that go to the disk at once; nil where the file system
// cannot. Linux drops what its cache has of the range before and after each of them, and a
// sync of either descriptor is one of the file.
func openDirect(name string) *os.File {
	f, err := os.OpenFile(name, os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	return f
}

// Reserve gives a file blocks of its own for so many bytes, and makes it that long.
// Where the file system cannot, that is errors.ErrUnsupported.
func Reserve(f *os.File, size int64) error {
	return again("fallocate", func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
}

// Space is what an ordinary user may still write on the disk of a folder, and the
// disk's size, in bytes.
func Space(dir string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, os.NewSyscallError("statfs", err)
	}
	block := blockBytes(&s)
	return s.Bavail * block, s.Blocks * block, nil
}

// blockBytes is what the blocks of a disk are counted in. Bsize is the best size of a
// write; on network file systems that may be far more.
func blockBytes(s *unix.Statfs_t) uint64 {
	if s.Frsize > 0 {
		return uint64(s.Frsize)
	}
	return uint64(s.Bsize)
}

// Data is File.Data: blocks that were reserved and never written are no data, and need
// not be read.
func (f *osFile) Data(off int64) (int64, error) {
	at, err := f.Seek(off, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO): // none
		return f.Size()
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EOPNOTSUPP): // the file system cannot tell
		return off, nil
	}
	return at, err
}

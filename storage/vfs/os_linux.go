package vfs

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// SyncData implements File.
func (f *osFile) SyncData() error {
	return retryOnEINTR("fdatasync", func() error { return unix.Fdatasync(int(f.Fd())) })
}

// WriteOut implements File. It is a no-op if the file system does not support it.
func (f *osFile) WriteOut(from, to int64) error {
	const all = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	if to <= from {
		return nil // a length of 0 would mean up to the end of the file
	}
	err := retryOnEINTR("sync_file_range", func() error { return f.syncRange(from, to-from, all) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.ESPIPE) {
		return nil
	}
	return err
}

// DropCache implements File.
func (f *osFile) DropCache() error {
	return os.NewSyscallError("fadvise", unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// openDirect opens a file for direct writes, or returns nil if that is unsupported. Linux invalidates the
// cached range before and after each write, and a sync of either descriptor syncs the file.
func openDirect(name string) *os.File {
	f, err := os.OpenFile(name, os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	return f
}

// Reserve preallocates size bytes and extends the file to that size. It returns errors.ErrUnsupported if the
// file system cannot preallocate.
func Reserve(f *os.File, size int64) error {
	return retryOnEINTR("fallocate", func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
}

// Space returns the bytes available to an unprivileged user and the total size of dir's file system.
func Space(dir string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, os.NewSyscallError("statfs", err)
	}
	block := blockBytes(&s)
	return s.Bavail * block, s.Blocks * block, nil
}

// TraitsOf returns the traits of dir's file system. If dir does not exist yet, it is that of its parent.
func TraitsOf(dir string) Traits {
	const zfsMagic = 0x2fc12fc1

	var s unix.Statfs_t
	for unix.Statfs(dir, &s) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}

	switch uint32(s.Type) {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		return Traits{IsInMemory: true}
	case unix.BTRFS_SUPER_MAGIC, zfsMagic:
		return Traits{ShowsWritesLate: true}
	}
	return Traits{}
}

// blockBytes returns the unit of the block counts. Bsize is the preferred write size, which may be much
// larger on network file systems.
func blockBytes(s *unix.Statfs_t) uint64 {
	if s.Frsize > 0 {
		return uint64(s.Frsize)
	}
	return uint64(s.Bsize)
}

// Data implements File. It skips blocks that were preallocated but never written.
func (f *osFile) Data(off int64) (int64, error) {
	at, err := f.Seek(off, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO): // no data after off
		return f.Size()
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EOPNOTSUPP): // SEEK_DATA is unsupported
		return off, nil
	}
	return at, err
}

// Inodes returns the free and total inodes of dir's file system. The total is 0 if it has no such limit.
func Inodes(dir string) (free, total uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, os.NewSyscallError("statfs", err)
	}
	return s.Ffree, s.Files, nil
}

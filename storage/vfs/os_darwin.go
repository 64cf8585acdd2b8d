package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// SyncData implements File. On macOS fsync does not flush the disk's cache; Sync uses F_FULLFSYNC, which
// does.
func (f *osFile) SyncData() error { return f.Sync() }

// WriteOut implements File with a plain fsync, which writes back the whole file without flushing the disk's
// cache.
func (f *osFile) WriteOut(from, to int64) error {
	if to <= from {
		return nil
	}
	return retryOnEINTR("fsync", func() error { return unix.Fsync(int(f.Fd())) })
}

// DropCache implements File. It is a no-op on macOS.
func (f *osFile) DropCache() error { return nil }

// openDirect returns nil: direct I/O is not used on macOS.
func openDirect(string) *os.File { return nil }

// Reserve preallocates size bytes and extends the file to that size. It returns errors.ErrUnsupported if the
// file system cannot preallocate.
func Reserve(f *os.File, size int64) error {
	var s unix.Stat_t
	if err := retryOnEINTR("fstat", func() error { return unix.Fstat(int(f.Fd()), &s) }); err != nil {
		return err
	}
	const unit = 512 // bytes per unit of s.Blocks
	if more := size - s.Blocks*unit; more > 0 {
		want := unix.Fstore_t{Flags: unix.F_ALLOCATEALL, Posmode: unix.F_PEOFPOSMODE, Length: more}
		if err := retryOnEINTR("fcntl", func() error { return unix.FcntlFstore(f.Fd(), unix.F_PREALLOCATE, &want) }); err != nil {
			return err
		}
	}
	if size <= s.Size {
		return nil
	}
	return f.Truncate(size)
}

// Space returns the bytes available to an unprivileged user and the total size of dir's file system.
func Space(dir string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, os.NewSyscallError("statfs", err)
	}
	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), nil
}

// Data implements File. It does not detect holes.
func (*osFile) Data(off int64) (int64, error) { return off, nil }

// Inodes returns the free and total inodes of dir's file system. The total is 0 if it has no such limit.
func Inodes(dir string) (free, total uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, os.NewSyscallError("statfs", err)
	}
	return s.Ffree, s.Files, nil
}

// TraitsOf knows no misleading file system on this platform.
func TraitsOf(string) Traits { return Traits{} }

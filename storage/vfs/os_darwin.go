package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// SyncData is File.SyncData. macOS leaves what fsync has sent in the disk's own
// memory; Sync asks for F_FULLFSYNC, which does not.
func (f *osFile) SyncData() error { return f.Sync() }

// WriteOut is File.WriteOut: fsync here sends all of the file to the disk, and does
// not have the disk keep it.
func (f *osFile) WriteOut(from, to int64) error {
	if to <= from {
		return nil
	}
	return again("fsync", func() error { return unix.Fsync(int(f.Fd())) })
}

// DropCache is File.DropCache. macOS takes no such advice.
func (f *osFile) DropCache() error { return nil }

// openDirect opens nothing: all writes go through the cache here.
func openDirect(string) *os.File { return nil }

// Reserve gives a file blocks of its own for so many bytes, and makes it that long.
// Where the file system cannot, that is errors.ErrUnsupported.
func Reserve(f *os.File, size int64) error {
	var s unix.Stat_t
	if err := again("fstat", func() error { return unix.Fstat(int(f.Fd()), &s) }); err != nil {
		return err
	}
	const unit = 512 // of Blocks
	if more := size - s.Blocks*unit; more > 0 {
		want := unix.Fstore_t{Flags: unix.F_ALLOCATEALL, Posmode: unix.F_PEOFPOSMODE, Length: more}
		if err := again("fcntl", func() error { return unix.FcntlFstore(f.Fd(), unix.F_PREALLOCATE, &want) }); err != nil {
			return err
		}
	}
	if size <= s.Size {
		return nil
	}
	return f.Truncate(size)
}

// Space is what an ordinary user may still write on the disk of a folder, and the
// disk's size, in bytes.
func Space(dir string) (free, size uint64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0, os.NewSyscallError("statfs", err)
	}
	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize), nil
}

// Data is File.Data; all counts as data.
func (*osFile) Data(off int64) (int64, error) { return off, nil }

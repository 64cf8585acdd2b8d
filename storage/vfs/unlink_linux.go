package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

var errStillLinked = errors.New("the file has another name")

// osUnlinker is not OS itself, because a type that embeds OS would then lose the calls of its own Remove.
type osUnlinker struct{}

// Unlink implements Unlinker.
func (osUnlinker) Unlink(name string, bytesMin int64, countMax int) (files []Unlinked, _ error) {
	if !unlinksOpenFiles(name) {
		return nil, os.RemoveAll(name)
	}

	// A file that cannot be examined or opened is freed at once.
	_ = filepath.WalkDir(name, func(path string, entry fs.DirEntry, err error) error {
		if len(files) >= countMax {
			return filepath.SkipAll
		}
		if err != nil || !entry.Type().IsRegular() {
			return nil
		}

		if f := openIfLastName(path, bytesMin); f != nil {
			f.parent = filepath.Dir(name)
			files = append(files, f)
		}
		return nil
	})
	return files, os.RemoveAll(name)
}

// unlinksOpenFiles reports whether name is on a local disk. NFS and FUSE rename an open file instead of unlinking it, so
// that its directory cannot be removed.
func unlinksOpenFiles(name string) bool {
	var s unix.Statfs_t
	if unix.Statfs(name, &s) != nil {
		return false
	}

	switch uint32(s.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC:
		return true
	}
	return false
}

func openIfLastName(path string, bytesMin int64) *unlinkedFile {
	var s unix.Stat_t
	if unix.Lstat(path, &s) != nil || s.Nlink != 1 || s.Size <= bytesMin {
		return nil
	}

	f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	return &unlinkedFile{file: f, size: s.Size}
}

type unlinkedFile struct {
	file      *os.File
	size      int64
	parent    string // the directory from which the file, or its tree, was removed
	isPrivate bool   // checkPrivate has passed
}

func (f *unlinkedFile) Size() int64 { return f.size }

func (f *unlinkedFile) Close() { _ = f.file.Close() } // its data is not needed

func (f *unlinkedFile) Truncate(size int64) error {
	if !f.isPrivate {
		if err := f.checkPrivate(); err != nil {
			return err
		}
		f.isPrivate = true
	}

	if err := retryOnEINTR("ftruncate", func() error { return truncate(f.file.Fd(), size) }); err != nil {
		return err
	}
	f.size = size
	return nil
}

// checkPrivate returns an error unless only this descriptor can reach the file, now and after a power loss. That cannot
// change afterwards: a file without a name can be neither opened nor linked.
func (f *unlinkedFile) checkPrivate() error {
	fd := f.file.Fd()
	var s unix.Stat_t
	if err := unix.Fstat(int(fd), &s); err != nil {
		return os.NewSyscallError("fstat", err)
	}
	if s.Nlink != 0 { // the removal has failed, or the file was linked just before it
		return errStillLinked
	}

	// The kernel grants a write lease only if no other descriptor or mapping exists, in any process. A reader, such as a
	// program that copies the data directory, expects a removed file to stay whole.
	if _, err := unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return os.NewSyscallError("fcntl", err)
	}
	if _, err := unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_UNLCK); err != nil {
		return os.NewSyscallError("fcntl", err)
	}

	// Otherwise a power loss could bring the name back, with a part of the contents.
	return syncNearestDir(f.parent)
}

// syncNearestDir syncs dir or, if that was removed too, the directory from which it was.
func syncNearestDir(dir string) error {
	err := OS{}.SyncDir(dir)
	if errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		return syncNearestDir(filepath.Dir(dir))
	}
	return err
}

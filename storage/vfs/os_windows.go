package vfs

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/windows"
)

// open is like os.OpenFile, but allows the file to be renamed or removed while open. Windows requires
// FILE_SHARE_DELETE on every handle for that.
func open(name string, flag int, _ os.FileMode) (*os.File, error) {
	access, how := uint32(windows.GENERIC_READ), uint32(windows.OPEN_EXISTING)
	if flag&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	if flag&os.O_CREATE != 0 {
		how = windows.CREATE_ALWAYS
	}
	return openHandle(name, access, how, windows.FILE_ATTRIBUTE_NORMAL)
}

// openDir opens a directory for syncing, which requires write access on Windows.
func openDir(name string) (*os.File, error) {
	return openHandle(name, windows.GENERIC_READ|windows.GENERIC_WRITE, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS)
}

func openHandle(name string, access, how, attributes uint32) (*os.File, error) {
	path, err := windows.UTF16PtrFromString(name)
	if err == nil {
		const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
		var h windows.Handle
		if h, err = windows.CreateFile(path, access, share, nil, how, attributes, 0); err == nil {
			return os.NewFile(uintptr(h), name), nil
		}
	}
	return nil, &os.PathError{Op: "open", Path: name, Err: err}
}

// renameInfo is the fixed part of FILE_RENAME_INFO.
type renameInfo struct {
	flags  uint32
	root   windows.Handle
	length uint32 // of name, in bytes
	name   [1]uint16
}

// rename can replace an open file, unlike os.Rename. It falls back to os.Rename if the file system does not
// support POSIX rename semantics.
func rename(from, to string) error {
	err := renameOpen(from, to)
	if errors.Is(err, windows.ERROR_INVALID_PARAMETER) || errors.Is(err, windows.ERROR_INVALID_FUNCTION) || errors.Is(err, errors.ErrUnsupported) {
		return os.Rename(from, to)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

func renameOpen(from, to string) error {
	path, err := windows.UTF16PtrFromString(from)
	if err != nil {
		return err
	}
	full, err := windows.FullPath(to)
	if err != nil {
		return err
	}
	name, err := windows.UTF16FromString(full)
	if err != nil {
		return err
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	h, err := windows.CreateFile(path, windows.DELETE|windows.SYNCHRONIZE, share, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(h)
	size := unsafe.Offsetof(renameInfo{}.name) + uintptr(len(name))*2
	b := make([]uint64, (size+7)/8) // aligned as renameInfo must be
	info := (*renameInfo)(unsafe.Pointer(&b[0]))
	info.flags = windows.FILE_RENAME_REPLACE_IF_EXISTS | windows.FILE_RENAME_POSIX_SEMANTICS
	info.length = uint32(len(name)-1) * 2 // excludes the terminating NUL
	copy(unsafe.Slice(&info.name[0], len(name)), name)
	return windows.SetFileInformationByHandle(h, windows.FileRenameInfoEx, (*byte)(unsafe.Pointer(info)), uint32(size))
}

func lock(f *os.File) error {
	// Lock a byte far beyond the end, so that other processes can still read the file.
	at := windows.Overlapped{OffsetHigh: 1 << 30}
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, &at)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) || errors.Is(err, windows.ERROR_IO_PENDING) {
		return ErrLocked
	}
	return err
}

// IsFull reports whether err means that the disk is full or a quota is exceeded.
func IsFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL) ||
		errors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED) || errors.Is(err, windows.ERROR_DISK_RESOURCES_EXHAUSTED)
}

// IsResourceExhausted reports whether err means a possibly temporary lack of disk space, file descriptors or
// memory.
func IsResourceExhausted(err error) bool {
	return IsFull(err) || IsOutOfDescriptors(err) ||
		errors.Is(err, windows.ERROR_NOT_ENOUGH_MEMORY) || errors.Is(err, windows.ERROR_NO_SYSTEM_RESOURCES)
}

// IsOutOfDescriptors reports whether err means that too many files are open. A write or sync never fails in
// this way.
func IsOutOfDescriptors(err error) bool { return errors.Is(err, windows.ERROR_TOO_MANY_OPEN_FILES) }

// IsLinkUnsupported reports whether an error from Link means that the file system has no hard links.
func IsLinkUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, windows.ERROR_INVALID_FUNCTION)
}

// SyncData implements File. Windows has only one kind of sync.
func (f *osFile) SyncData() error { return f.Sync() }

// WriteOut implements File. It is a no-op, because Windows has no writeback without a sync.
func (f *osFile) WriteOut(_, _ int64) error { return nil }

// DropCache implements File. It is a no-op on Windows.
func (f *osFile) DropCache() error { return nil }

// openDirect returns nil: direct I/O is not used on Windows.
func openDirect(string) *os.File { return nil }

// Reserve preallocates size bytes by extending the file: NTFS allocates a file's whole length.
func Reserve(f *os.File, size int64) error {
	info, err := f.Stat()
	if err != nil || size <= info.Size() {
		return err
	}
	return f.Truncate(size)
}

// Space returns the bytes available to this user and the total size of dir's file system.
func Space(dir string) (free, size uint64, err error) {
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, 0, err
	}
	err = windows.GetDiskFreeSpaceEx(path, &free, &size, nil)
	return free, size, os.NewSyscallError("GetDiskFreeSpaceEx", err)
}

// Data implements File. It does not detect holes.
func (*osFile) Data(off int64) (int64, error) { return off, nil }

// Inodes returns zeros, because Windows has no separate limit for the number of files.
func Inodes(dir string) (free, total uint64, err error) { return 0, 0, nil }

// TraitsOf knows no misleading file system on this platform.
func TraitsOf(string) Traits { return Traits{} }

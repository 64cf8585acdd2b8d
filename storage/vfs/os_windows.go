package vfs

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/windows"
)

// open is os.OpenFile for files that are renamed and removed while they are open:
// Windows lets that happen only if everybody who has the file open has said so.
func open(keepName string, flag int, _ os.FileMode) (*os.File, error) {
	access, how := uint32(windows.GENERIC_READ), uint32(windows.OPEN_EXISTING)
	if flag&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	if flag&os.O_CREATE != 0 {
		how = windows.CREATE_ALWAYS
	}
	return openHandle(keepName, access, how, windows.FILE_ATTRIBUTE_NORMAL)
}

// openDir opens a folder to sync it, for which Windows asks for the right to write.
func openDir(keepName string) (*os.File, error) {
	return openHandle(keepName, windows.GENERIC_READ|windows.GENERIC_WRITE, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS)
}

func openHandle(keepName string, access, how, attributes uint32) (*os.File, error) {
	path, err := windows.UTF16PtrFromString(keepName)
	if err == nil {
		const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
		var h windows.Handle
		if h, err = windows.CreateFile(path, access, share, nil, how, attributes, 0); err == nil {
			return os.NewFile(uintptr(h), keepName), nil
		}
	}
	return nil, &os.PathError{Op: "open", Path: keepName, Err: err}
}

// renameInfo is the head of Windows' FILE_RENAME_INFO.
type renameInfo struct {
	flags    uint32
	root     windows.Handle
	length   uint32 // of the name behind it, in bytes
	keepName [1]uint16
}

// rename replaces a file that is open, which os.Rename cannot. A file system that does
// not know such a renaming gets that of os.Rename.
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
	keepName, err := windows.UTF16FromString(full)
	if err != nil {
		return err
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	h, err := windows.CreateFile(path, windows.DELETE|windows.SYNCHRONIZE, share, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(h)
	size := unsafe.Offsetof(renameInfo{}.keepName) + uintptr(len(keepName))*2
	b := make([]uint64, (size+7)/8) // aligned as renameInfo must be
	info := (*renameInfo)(unsafe.Pointer(&b[0]))
	info.flags = windows.FILE_RENAME_REPLACE_IF_EXISTS | windows.FILE_RENAME_POSIX_SEMANTICS
	info.length = uint32(len(keepName)-1) * 2 // without the end
	copy(unsafe.Slice(&info.keepName[0], len(keepName)), keepName)
	return windows.SetFileInformationByHandle(h, windows.FileRenameInfoEx, (*byte)(unsafe.Pointer(info)), uint32(size))
}

func lock(f *os.File) error {
	// The lock is on a byte far behind the end, so that others can read the file.
	offset := windows.Overlapped{OffsetHigh: 1 << 30}
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, &offset)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) || errors.Is(err, windows.ERROR_IO_PENDING) {
		return ErrLocked
	}
	return err
}

// IsFull reports whether an error says that a disk, or what may be used of it, is full.
func IsFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL) ||
		errors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED) || errors.Is(err, windows.ERROR_DISK_RESOURCES_EXHAUSTED)
}

// IsShort reports whether an error only says that something has run out, which may
// come back.
func IsShort(err error) bool {
	return IsFull(err) || LacksDescriptor(err) ||
		errors.Is(err, windows.ERROR_NOT_ENOUGH_MEMORY) || errors.Is(err, windows.ERROR_NO_SYSTEM_RESOURCES)
}

// LacksDescriptor reports whether a file could not be opened because too many are open. No write
// or sync fails in this way.
func LacksDescriptor(err error) bool { return errors.Is(err, windows.ERROR_TOO_MANY_OPEN_FILES) }

// HasNoLinks reports whether an error of a Link says that the file system has no links.
func HasNoLinks(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, windows.ERROR_INVALID_FUNCTION)
}

// SyncData is File.SyncData: Windows knows one kind of sync.
func (f *osFile) SyncData() error { return f.Sync() }

// WriteOut is File.WriteOut. Windows cannot without a sync, which then has it all to do.
func (f *osFile) WriteOut(_, _ int64) error { return nil }

// DropCache is File.DropCache. Windows takes no such advice.
func (f *osFile) DropCache() error { return nil }

// openDirect opens nothing: all writes go through the cache here.
func openDirect(string) *os.File { return nil }

// Reserve gives a file blocks of its own for so many bytes, and makes it that long:
// NTFS reserves what a file is long.
func Reserve(f *os.File, size int64) error {
	info, err := f.Stat()
	if err != nil || size <= info.Size() {
		return err
	}
	return f.Truncate(size)
}

// Space is what this user may still write on the disk of a folder, and the disk's
// size, in bytes.
func Space(dir string) (free, size uint64, err error) {
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, 0, err
	}
	err = windows.GetDiskFreeSpaceEx(path, &free, &size, nil)
	return free, size, os.NewSyscallError("GetDiskFreeSpaceEx", err)
}

// Data is File.Data; all counts as data.
func (*osFile) Data(off int64) (int64, error) { return off, nil }

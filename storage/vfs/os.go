package vfs

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// OS is the operating system's file system. Platform-specific parts are in the os_*.go files.
type OS struct{}

type osFile struct {
	*os.File
	direct   *os.File    // the same file opened for direct I/O; nil unless BypassCache opened it
	mayYield func() bool // nil means always
}

// YieldOnlyWhile implements Yielder.
func (f *osFile) YieldOnlyWhile(mayYield func() bool) { f.mayYield = mayYield }

// BypassCache implements File.
func (f *osFile) BypassCache() { f.direct = openDirect(f.Name()) }

// WriteAt implements File.
func (f *osFile) WriteAt(b []byte, off int64) (int, error) {
	if f.direct != nil && isPageAligned(b, off) {
		// Some file systems require another alignment, and report that only on a write.
		if n, err := f.direct.WriteAt(b, off); !errors.Is(err, syscall.EINVAL) {
			return n, err
		}
	}

	written, err := f.writeLong(b, off)
	if err != nil {
		return 0, err
	}

	n, err := f.File.WriteAt(b[written:], off+int64(written))
	return written + n, err
}

// Close implements File.
func (f *osFile) Close() error {
	if f.direct == nil {
		return f.File.Close()
	}
	return errors.Join(f.direct.Close(), f.File.Close())
}

func (f *osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Allocate implements File.
func (f *osFile) Allocate(size int64) error {
	if err := Reserve(f.File, size); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// Shrink implements Shrinker.
func (f *osFile) Shrink(size int64) error {
	if current, err := f.Size(); err != nil || current <= size {
		return err
	}
	return f.Truncate(size)
}

// Create implements FS. Only the owner can read the file.
func (OS) Create(name string) (File, error) {
	return wrapOpened(open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600))
}

// Open implements FS.
func (OS) Open(name string) (File, error) { return wrapOpened(open(name, os.O_RDONLY, 0)) }

// Edit implements FS.
func (OS) Edit(name string) (File, error) { return wrapOpened(open(name, os.O_RDWR, 0)) }

// wrapOpened converts the result of open, and returns a nil File on error.
func wrapOpened(f *os.File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return &osFile{File: f}, nil
}

// Wrap returns f as a File.
func Wrap(f *os.File) File { return &osFile{File: f} }

// Rename implements FS.
func (OS) Rename(from, to string) error { return rename(from, to) }

// Link implements FS.
func (OS) Link(old, to string) error { return os.Link(old, to) }

// Remove implements FS.
func (OS) Remove(name string) error { return os.RemoveAll(name) }

// List implements FS. It returns sorted base names.
func (OS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

// MkdirAll implements FS. Only the owner can access the directories.
func (OS) MkdirAll(dir string) error { return os.MkdirAll(dir, 0o700) }

// SyncDir implements FS.
func (OS) SyncDir(dir string) error {
	d, err := openDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// ErrLocked is returned by Lock if another process holds the lock.
var ErrLocked = errors.New("is in use by another process")

// Lock creates a file and locks it until it is closed or the process exits. It does not block: if another
// process holds the lock, it returns ErrLocked.
func Lock(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	if err := lock(f); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", name, err), f.Close())
	}
	return f, nil
}

// WriteSynced writes and syncs a whole file. A crash may leave it partial or empty, so to replace a file
// atomically, write to a temporary name and rename it.
func WriteSynced(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}

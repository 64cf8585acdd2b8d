package vfs

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// OS is the operating system's file system. What differs between systems is in
// the files that are named for them.
type OS struct{}

type osFile struct {
	*os.File
	direct *os.File // the same file without the cache; nil unless BypassCache has opened it
}

// BypassCache is File.BypassCache.
func (f *osFile) BypassCache() { f.direct = openDirect(f.Name()) }

// WriteAt is File.WriteAt.
func (f *osFile) WriteAt(b []byte, off int64) (int, error) {
	if f.direct != nil && isPageAligned(b, off) {
		// Some file systems have other units, and say so only now.
		if n, err := f.direct.WriteAt(b, off); !errors.Is(err, syscall.EINVAL) {
			return n, err
		}
	}
	return f.File.WriteAt(b, off)
}

// Close is File.Close.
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

// Allocate is File.Allocate.
func (f *osFile) Allocate(size int64) error {
	if err := Reserve(f.File, size); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// Shrink is Shrinker.Shrink.
func (f *osFile) Shrink(size int64) error {
	if now, err := f.Size(); err != nil || now <= size {
		return err
	}
	return f.Truncate(size)
}

// Create is FS.Create; only the owner may read the file.
func (OS) Create(name string) (File, error) {
	return wrapOpened(open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600))
}

// Open is FS.Open.
func (OS) Open(name string) (File, error) { return wrapOpened(open(name, os.O_RDONLY, 0)) }

// Edit is FS.Edit.
func (OS) Edit(name string) (File, error) { return wrapOpened(open(name, os.O_RDWR, 0)) }

// wrapOpened keeps a missing file from becoming a File that is not nil.
func wrapOpened(f *os.File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return &osFile{File: f}, nil
}

// Wrap returns an open file of the operating system as a File.
func Wrap(f *os.File) File { return &osFile{File: f} }

// Rename is FS.Rename.
func (OS) Rename(from, to string) error { return rename(from, to) }

// Link is FS.Link.
func (OS) Link(old, to string) error { return os.Link(old, to) }

// Remove is FS.Remove.
func (OS) Remove(name string) error { return os.RemoveAll(name) }

// List is FS.List: names without their folder, in order.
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

// MkdirAll is FS.MkdirAll; only the owner may enter.
func (OS) MkdirAll(dir string) error { return os.MkdirAll(dir, 0o700) }

// SyncDir is FS.SyncDir.
func (OS) SyncDir(dir string) error {
	d, err := openDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// ErrLocked says that another process holds a lock.
var ErrLocked = errors.New("is in use by another process")

// Lock makes a file and locks it for this process, until the file is closed or the
// process ends. It does not wait for another process that has it: that is ErrLocked.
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

// WriteSynced writes a file of the operating system's as a whole, and syncs it. A crash may
// leave a part of it, or an empty one: whoever needs the old one until then renames.
func WriteSynced(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}

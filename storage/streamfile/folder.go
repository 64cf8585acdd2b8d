// Package streamfile stores the segment files of one replica of a stream group. It does not know their
// format.
//
// The folder is not durable: on startup it is emptied, the files of the latest snapshot are linked back, and
// replaying the log writes the same bytes again. Only a snapshot syncs a file.
//
// Lock order: Folder.mu, then a handle of the Cache, then Cache.mu.
package streamfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"

	"warren/storage/vfs"
)

// openMax is the size of the Cache that Create allocates.
const openMax = 64

// File identifies the first Bytes bytes of a file.
type File struct {
	Name  string
	Bytes int64
}

// Folder is a directory of append-only files. It is safe for concurrent use.
type Folder struct {
	fs    vfs.FS
	dir   string
	cache *Cache

	mu             sync.Mutex       // never held during a read, a write or a sync
	syncedBytes    map[string]int64 // the durable length of each file
	totalPins      int
	pinCounts      map[string]int  // the number of pins of each file
	pendingRemoval map[string]bool // pinned files to delete when their last pin is released
	closed         bool
}

// Create is like Cache.Create, but gives the Folder its own Cache.
func Create(files vfs.FS, dir string) (*Folder, error) { return NewCache(files, openMax).Create(dir) }

// Create returns an empty Folder in dir, and discards the directory's former contents.
func (c *Cache) Create(dir string) (*Folder, error) {
	files := c.fs
	if err := errors.Join(files.Remove(dir), files.MkdirAll(dir)); err != nil {
		return nil, fmt.Errorf("prepare the folder of streams: %w", err)
	}
	return &Folder{
		fs: files, dir: dir, cache: c, syncedBytes: map[string]int64{}, pinCounts: map[string]int{}, pendingRemoval: map[string]bool{},
	}, nil
}

// Adopt links the durable files of a snapshot into the folder.
func (f *Folder) Adopt(from string, files []File) error {
	for _, file := range files {
		if err := f.fs.Link(filepath.Join(from, file.Name), f.Path(file.Name)); err != nil {
			return fmt.Errorf("link a stream's segment from its snapshot: %w", err)
		}
		f.mu.Lock()
		f.syncedBytes[file.Name] = file.Bytes
		f.mu.Unlock()
	}
	return nil
}

// Path returns the path of a file.
func (f *Folder) Path(name string) string { return filepath.Join(f.dir, name) }

// WriteAt writes to a file. A write at position 0 creates it.
func (f *Folder) WriteAt(name string, b []byte, position int64) error {
	if position == 0 {
		file, err := f.fs.Create(f.Path(name))
		if err != nil {
			return err
		}
		if err := file.Close(); err != nil {
			return err
		}
	}
	return f.withFile(name, func(file vfs.File) error {
		_, err := file.WriteAt(b, position)
		return err
	})
}

// ReadAt fills b. It returns io.ErrUnexpectedEOF if the file is too short.
func (f *Folder) ReadAt(name string, b []byte, position int64) error {
	return f.withFile(name, func(file vfs.File) error {
		n, err := file.ReadAt(b, position)
		if n == len(b) {
			return nil
		}
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		return err
	})
}

// ErrLost means that a file has lost written data, or may have after a failed sync. A later sync would not
// report that again.
var ErrLost = errors.New("a stream's segment has lost data")

// Sync makes the first bytes of a pinned file durable, and checks that the file still has that many.
func (f *Folder) Sync(file File) error {
	if err := f.checkSize(file); err != nil {
		return err
	}
	f.mu.Lock()
	from := f.syncedBytes[file.Name]
	f.mu.Unlock()
	if from >= file.Bytes {
		return nil
	}
	err := f.withFile(file.Name, func(h vfs.File) error {
		err := vfs.WriteOut(h, from, file.Bytes)
		if err == nil {
			err = h.Sync()
		}
		if err != nil {
			return fmt.Errorf("%w: sync %s: %w", ErrLost, file.Name, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.syncedBytes[file.Name] = max(file.Bytes, f.syncedBytes[file.Name])
	return nil
}

// checkSize reopens the file, because a cached handle would hide that it was deleted.
func (f *Folder) checkSize(file File) error {
	h, err := f.fs.Open(f.Path(file.Name))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrLost, err)
	} else if err != nil {
		return err
	}
	size, err := h.Size()
	if err == nil && size < file.Bytes {
		err = fmt.Errorf("%w: %s has %d of %d bytes", ErrLost, file.Name, size, file.Bytes)
	}
	return errors.Join(err, h.Close())
}

// withFile calls do with an open file. do must not lock f.mu, whose holder may be waiting for this handle.
func (f *Folder) withFile(name string, do func(vfs.File) error) error {
	h, err := f.acquire(name)
	if err != nil {
		return err
	}
	defer f.cache.release(h)
	return do(h.File)
}

func (f *Folder) acquire(name string) (*handle, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed && f.totalPins == 0 {
		return nil, fs.ErrNotExist
	}
	return f.cache.acquire(f.Path(name))
}

// Pin keeps the named files, even after Remove and Close, until unpin is called. They need not exist yet.
func (f *Folder) Pin(names []string) (unpin func() error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.totalPins++
	for _, name := range names {
		f.pinCounts[name]++
	}
	return func() error { return f.updateAndRemove(func() []string { return f.unpinLocked(names) }) }
}

func (f *Folder) unpinLocked(names []string) (toRemove []string) {
	f.totalPins--
	for _, name := range names {
		if f.pinCounts[name]--; f.pinCounts[name] > 0 {
			continue
		}
		if f.pendingRemoval[name] {
			toRemove = append(toRemove, name)
		}
		delete(f.pinCounts, name)
		delete(f.pendingRemoval, name)
	}
	return toRemove
}

// Remove removes a file. A pinned file is removed when its last pin is released.
func (f *Folder) Remove(name string) error {
	return f.updateAndRemove(func() []string {
		if f.pinCounts[name] == 0 {
			return []string{name}
		}
		f.pendingRemoval[name] = true
		return nil
	})
}

// Close removes the folder, as soon as no file is pinned.
func (f *Folder) Close() error {
	return f.updateAndRemove(func() []string { f.closed = true; return nil })
}

// updateAndRemove calls update with the lock held. It then removes the files that update returns, and the
// folder if it is closed and unpinned.
func (f *Folder) updateAndRemove(update func() (toRemove []string)) (err error) {
	f.mu.Lock()
	toRemove := update()
	closed := f.closed && f.totalPins == 0
	f.mu.Unlock()
	for _, name := range toRemove {
		f.evict(name) // some systems cannot remove an open file
		err = errors.Join(err, f.fs.Remove(f.Path(name)))
		f.evict(name) // a reader may have opened it again
	}
	if !closed {
		return err
	}
	f.cache.evictDir(f.dir)
	return errors.Join(err, f.fs.Remove(f.dir))
}

func (f *Folder) evict(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cache.evict(f.Path(name))
	delete(f.syncedBytes, name)
}

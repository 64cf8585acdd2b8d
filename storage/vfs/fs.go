// Package vfs is the file system interface of the storage packages. Each operation states what is durable
// after it returns. OS is the real file system. Mem is an in-memory one for tests, which injects faults and
// simulates crashes. The package does not interpret file contents.
package vfs

import "io"

// FS is a file system. Names are full paths. File contents are durable only after File.Sync. A created,
// renamed or removed name is durable only after SyncDir of its directory.
type FS interface {
	Create(name string) (File, error) // for writing; truncates an existing file
	Open(name string) (File, error)   // for reading
	Edit(name string) (File, error)   // opens an existing file for reading and writing
	Rename(from, to string) error     // a file or directory; replaces an existing file
	Link(old, to string) error        // creates a hard link; to must not exist
	Remove(name string) error         // a file or directory tree; a missing one is not an error
	List(dir string) ([]string, error)
	MkdirAll(dir string) error
	SyncDir(dir string) error
}

// File is an open file.
type File interface {
	io.Reader
	io.ReaderAt
	io.Writer
	io.WriterAt
	io.Closer
	Sync() error
	// SyncData is like Sync, but flushes only the contents and size, not the timestamps.
	SyncData() error
	// WriteOut starts writeback of a range and waits for it. It makes nothing durable, but shortens the next
	// sync. Treat an error as a sync failure: the next sync may not report it again.
	WriteOut(from, to int64) error
	// Allocate extends the file to size bytes and preallocates the blocks, so that writes to them neither
	// change the size nor fail on a full disk. It is a no-op if the file system cannot preallocate.
	Allocate(size int64) error
	// DropCache advises the operating system to evict the file's clean pages from the page cache.
	DropCache() error
	// BypassCache advises WriteAt to use direct I/O for whole pages in a buffer from Pages, which saves CPU
	// time and memory. A sync is still required. Call it once, right after opening the file.
	BypassCache()
	// Data returns the first offset at or after off that may hold nonzero bytes, or the file size if there is
	// none. Afterwards the position of Read and Write is undefined.
	Data(off int64) (int64, error)
	Size() (int64, error)
}

// Shrinker is a File that can release preallocated blocks.
type Shrinker interface {
	// Shrink truncates the file to size bytes. A shorter file is unchanged.
	Shrink(size int64) error
}

// Yielder is a File whose large writes and flushes let other goroutines run first.
type Yielder interface {
	// YieldOnlyWhile limits that to the times at which mayYield returns true. Call it right after opening the file.
	YieldOnlyWhile(mayYield func() bool)
}

// Unlinker can remove a file before it frees the file's space.
type Unlinker interface {
	// Unlink is like Remove, but keeps up to countMax of the removed files open, if they are larger than bytesMin and had
	// no other name. It may keep none. The caller must close them, also after an error.
	Unlink(name string, bytesMin int64, countMax int) ([]Unlinked, error)
}

// UnlinkerOf returns the Unlinker of a file system, or nil if it has none.
func UnlinkerOf(fs FS) Unlinker {
	switch fs := fs.(type) {
	case OS:
		return osUnlinker{}
	case Unlinker:
		return fs
	}
	return nil
}

// Unlinked is a removed file that still has its space. It is not safe for concurrent use.
type Unlinked interface {
	Size() int64
	// Truncate frees the space beyond size. It fails if anything else could observe that.
	Truncate(size int64) error
	// Close frees the remaining space, unless the file is open elsewhere.
	Close()
}

// Traits are the ways in which the free space of a file system can mislead.
type Traits struct {
	IsInMemory      bool // its files take memory
	ShowsWritesLate bool // only after its next commit
}

// Package vfs is the file system as storage sees it: few calls, each with a
// plain promise about what is on disk after it. OS is the real one; Mem is one
// in memory that can crash. It does not know what the files hold.
package vfs

import "io"

// FS is a file system. Names are full paths. Nothing is durable before a Sync:
// a file's bytes after File.Sync, a name made, moved or removed after SyncDir
// of the folder that it is in.
type FS interface {
	Create(name string) (File, error) // to write; an old file of that name is emptied
	Open(name string) (File, error)   // to read
	Edit(name string) (File, error)   // to read and write a file that exists, as it is
	Rename(from, to string) error     // of files and folders; replaces a file
	Link(old, to string) error        // one more name for a file, which goes with the last of them; to must be free
	Remove(name string) error         // a file, or a folder with all that is in it; a missing one is no error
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
	// SyncData is Sync for whoever needs the bytes and the size alone: it does
	// not wait for the file's times to be written.
	SyncData() error
	// WriteOut has what was written to a range of the file sent to the disk, and
	// waits until the disk has taken it. It makes nothing durable: the next sync
	// has less to do. An error is that of a sync, which may not say it again.
	WriteOut(from, to int64) error
	// Allocate makes the file size bytes long and has the blocks reserved, so
	// that writes into them neither change the file's size nor meet a full disk.
	// Where the file system cannot reserve, it only does nothing.
	Allocate(size int64) error
	// DropCache has the operating system let go of what it keeps of the file in
	// memory and has on disk. It is advice: nothing is read or written differently.
	DropCache() error
	// BypassCache has WriteAt go past the operating system's cache where it writes
	// whole pages out of Pages, which takes less processor time and no memory. They
	// are durable after a sync, as ever. It is advice, given once and right after the file is opened.
	BypassCache()
	// Data is the first place at off or behind it that may hold anything but zeros;
	// the file's size if there is none. Read and Write go on from anywhere after it.
	Data(off int64) (int64, error)
	Size() (int64, error)
}

// Shrinker is a File that can give reserved blocks back to the disk.
type Shrinker interface {
	// Shrink cuts off what the file has behind size bytes. A shorter file stays as it is.
	Shrink(size int64) error
}

package background

import (
	"errors"

	"warren/storage/vfs"
)

// LogFiles returns the file system for the log. Only its removals are paced, and its files are those of the underlying
// file system.
func (s *Scheduler) LogFiles() vfs.FS { return logFS{FS: s.fs, s: s} }

type logFS struct {
	vfs.FS
	s *Scheduler
}

func (fs logFS) Remove(name string) error { return fs.s.remove(name) }

// Files returns the file system for one kind of file.
func (s *Scheduler) Files(kind Kind) vfs.FS {
	s.unflushed.addKind(kind)
	return pacedFS{FS: s.fs, s: s, kind: kind}
}

type pacedFS struct {
	vfs.FS
	s    *Scheduler
	kind Kind
}

func (fs pacedFS) Create(name string) (vfs.File, error) {
	f, err := fs.FS.Create(name)
	if err != nil {
		return nil, fs.s.noteResult(err)
	}

	fs.s.unflushed.forget(name)
	return fs.wrap(f, name), nil
}

func (fs pacedFS) Edit(name string) (vfs.File, error) {
	f, err := fs.FS.Edit(name)
	if err != nil {
		return nil, err
	}
	return fs.wrap(f, name), nil
}

// wrap also keeps urgent writes from yielding the processor. A compaction would otherwise free space more slowly than
// publishers fill it.
func (fs pacedFS) wrap(f vfs.File, name string) vfs.File {
	if yielder, ok := f.(vfs.Yielder); ok {
		yielder.YieldOnlyWhile(fs.s.isPacing)
	}
	return &pacedFile{File: f, s: fs.s, kind: fs.kind, name: name}
}

func (fs pacedFS) Link(old, to string) error {
	if err := fs.FS.Link(old, to); err != nil {
		return err
	}

	fs.s.unflushed.forget(to) // an earlier file of that name may have gone with its directory
	return nil
}

func (fs pacedFS) Rename(from, to string) error {
	if err := fs.FS.Rename(from, to); err != nil {
		return err
	}

	fs.s.unflushed.noteRename(from, to)
	return nil
}

func (fs pacedFS) Remove(name string) error {
	// A file that is only in the page cache costs the disk nothing, unless it stays until the kernel flushes it.
	remove := fs.s.remove
	if fs.s.unflushed.isWhollyUnflushed(name) {
		remove = fs.FS.Remove
	}
	if err := remove(name); err != nil {
		return err
	}

	fs.s.unflushed.forget(name)
	return nil
}

// pacedFile is a file that is open for writing.
type pacedFile struct {
	vfs.File
	s        *Scheduler
	kind     Kind
	name     string
	position int64 // of Write
}

func (f *pacedFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.noteWritten(f.position, n)
	f.position += int64(n)
	return n, f.s.noteResult(err)
}

func (f *pacedFile) WriteAt(b []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(b, off)
	f.noteWritten(off, n)
	return n, f.s.noteResult(err)
}

func (f *pacedFile) noteWritten(off int64, bytes int) {
	f.s.writtenBytes.Add(int64(bytes))
	f.s.unflushed.noteWritten(f.name, f.kind, span{off, off + int64(bytes)})
	if f.kind.followsPublishers() {
		f.s.flushPace.allowExtra(float64(bytes) / float64(f.s.stepBytes))
	}
}

// WriteOut flushes the range in steps. The part that is known to be flushed needs none.
func (f *pacedFile) WriteOut(from, to int64) error {
	for from < to {
		if _, unflushed := f.s.unflushed.nextStep(f.name, span{from, to}, f.s.stepBytes); unflushed.bytes() > 0 {
			f.s.awaitFlushStep(f.kind, unflushed)
		}

		step, _ := f.s.unflushed.nextStep(f.name, span{from, to}, f.s.stepBytes) // flushOldData may have gone on meanwhile
		if err := f.File.WriteOut(step.from, step.to); err != nil {
			return err
		}
		f.s.unflushed.noteFlushed(f.name, step)
		from = step.to
	}
	return nil
}

func (f *pacedFile) Sync() error     { return f.syncWith(f.File.Sync) }
func (f *pacedFile) SyncData() error { return f.syncWith(f.File.SyncData) }

// syncWith also returns the error of the Scheduler's own flushes. The kernel may report a lost write only once, to such
// a flush. That flush has then begun before sync returns, so flushErr waits for it.
func (f *pacedFile) syncWith(sync func() error) error {
	written := f.s.unflushed.spanOf(f.name)
	if err := errors.Join(sync(), f.s.unflushed.flushErr(f.name)); err != nil {
		return f.s.noteResult(err)
	}

	f.s.unflushed.noteFlushed(f.name, written)
	return nil
}

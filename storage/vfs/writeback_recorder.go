package vfs

// WritebackRecorder is a Mem that records how much data is flushed at once. Files must be written
// sequentially, by one goroutine. Initialize only Mem.
type WritebackRecorder struct {
	*Mem
	Syncs      int   // number of file syncs
	MostSynced int64 // most bytes flushed by one sync
	MostSent   int64 // largest range passed to one WriteOut call
}

type recordedFile struct {
	File
	fs      *WritebackRecorder
	flushed int64
}

// Create implements FS.
func (l *WritebackRecorder) Create(name string) (File, error) {
	f, err := l.Mem.Create(name)
	return &recordedFile{File: f, fs: l}, err
}

func (f *recordedFile) WriteOut(from, to int64) error {
	f.fs.MostSent = max(f.fs.MostSent, to-from)
	if from <= f.flushed {
		f.flushed = max(f.flushed, to)
	}
	return f.File.WriteOut(from, to)
}

func (f *recordedFile) Sync() error {
	size, err := f.Size()
	f.fs.Syncs++
	f.fs.MostSynced = max(f.fs.MostSynced, size-f.flushed)
	f.flushed = size
	if err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *recordedFile) SyncData() error { return f.Sync() }

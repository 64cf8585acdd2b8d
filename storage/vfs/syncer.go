package vfs

// Syncer performs frequent pairs of write and sync. The zero value is ready to use. It is not safe for
// concurrent use.
type Syncer struct {
	// OwnThread runs the system calls on a dedicated thread, on platforms where that is cheaper. The fake
	// clock of testing/synctest does not advance while the thread exists.
	OwnThread bool

	thread thread
}

// Write calls WriteAt and, if that succeeds, SyncData. If written is true, any error is from the sync.
func (s *Syncer) Write(f File, b []byte, off int64) (written bool, err error) {
	if s.OwnThread {
		if written, err = s.thread.write(f, b, off); written || err != nil {
			return written, err
		}
	}
	if _, err := f.WriteAt(b, off); err != nil {
		return false, err
	}
	return true, f.SyncData()
}

// Close stops the thread. No Write may be in progress.
func (s *Syncer) Close() { s.thread.close() }

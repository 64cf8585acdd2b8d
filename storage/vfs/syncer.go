package vfs

// Syncer writes to files and syncs them, for a caller that does so all the time. Its zero value is
// ready. It is not safe for concurrent use.
type Syncer struct {
	// OwnThread has a thread of its own make the system calls, where that is cheaper. Fake time, as in
	// testing/synctest, stands still while there is one.
	OwnThread bool

	thread thread
}

// Write is WriteAt and, if that succeeds, SyncData. written says that an error is the sync's.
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

// Close ends the Syncer. No Write may go on.
func (s *Syncer) Close() { s.thread.close() }

package raftlog

import (
	"errors"
	"fmt"
	"slices"

	"warren/storage/vfs"
)

// Files are preallocated, so a full disk is detected when a file is started. An append then fails, which Raft
// tolerates: a leader steps down, a follower reports the failure, and both retry. Every file reserves space
// for the operations that must not fail:
//
//   - Deleting a prefix or dropping a corrupt log, because these release files.
//   - Storing the replacement of a deleted suffix. If that fails, Raft still assumes that the log has the
//     deleted suffix, and its next entries would leave a gap.
const (
	deletionReserveMax = 64 << 10
	// replaceReserveMax exceeds the size of one AppendEntries request, unless messages are large.
	replaceReserveMax = 16 << 20
)

// deletionReserve returns the space that every file reserves for deletions, and replaceReserve the space for
// each log whose suffix is being replaced.
func (w *WAL) deletionReserve() int64 { return min(deletionReserveMax, w.opts.FileBytes/16) }
func (w *WAL) replaceReserve() int64  { return min(replaceReserveMax, w.opts.FileBytes/4) }

// setSuffixDeleted records whether a group's deleted suffix awaits its replacement.
func (w *WAL) setSuffixDeleted(g *GroupLog, deleted bool) {
	switch {
	case deleted && !g.suffixDeleted:
		w.truncatedLogs++
	case !deleted && g.suffixDeleted:
		w.truncatedLogs--
	}
	g.suffixDeleted = deleted
}

// maxDiskSize returns an upper bound on the bytes that the request writes.
func (r *request) maxDiskSize() int64 {
	n := int64(r.bytes)
	if r.op == opStore {
		// An entry that restarts the log or replaces its suffix is preceded by a truncation record.
		n += recordHeaderBytes * int64(len(r.logs))
	}
	return n
}

// deletesSuffix reports whether the request deletes a suffix, but not the whole log.
func (r *request) deletesSuffix() bool { return r.op == opDelete && r.first > r.group.firstIndex }

// replacesSuffix reports whether the request stores the replacement of a deleted suffix. Only the first of several
// parts does, so that the reserved space is used once.
func (r *request) replacesSuffix() bool {
	return r.op == opStore && r.previous == nil && r.group.suffixDeleted
}

// batchReplacesSuffix reports whether the batch holds a suffix replacement, which must not fail.
func (w *WAL) batchReplacesSuffix() bool {
	for _, r := range w.batch {
		if r.err == nil && r.op == opStore && (r.group.suffixDeleted || r.prevState.suffixDeleted) {
			return true
		}
	}
	return false
}

// ensureSpace starts a new file if the batch does not fit. If it returns an error, nothing has changed. On a
// full disk it fails the requests that may fail, so that the rest fit.
func (w *WAL) ensureSpace() error {
	if w.writeErr != nil {
		return w.writeErr
	}
	needed, reserved := int64(recordHeaderBytes), w.deletionReserve()+int64(w.truncatedLogs)*w.replaceReserve()
	for _, r := range w.batch {
		needed += r.maxDiskSize()
		if r.deletesSuffix() {
			reserved += w.replaceReserve()
		}
	}
	fileIsEmpty := w.off <= headerBytes+recordHeaderBytes // a new file would be no larger
	if !w.needsNewFile && (fileIsEmpty || w.off+needed+reserved <= w.file.size) {
		return nil
	}
	w.watchdog.begin()
	f, err := w.recycler.nextFile(headerBytes + needed + reserved)
	w.watchdog.end()
	if err == nil {
		w.switchToFile(f)
		w.recycler.wake()
		return nil
	}
	err = fmt.Errorf("create a file: %w", err)
	switch {
	case vfs.IsFull(err):
		return w.enterLowSpaceMode(w.reportDiskFull(err))
	case vfs.IsOutOfDescriptors(err): // as on a full disk, no write to the log has failed
		w.opts.Log.Error("out of file descriptors", "operation", "write the log", "dir", w.dir, "err", err)
		return w.enterLowSpaceMode(err)
	}
	return w.fail(err)
}

// enterLowSpaceMode fails the batch's requests with cause, except those that must not fail. Those may not use
// the space that is reserved for other groups.
func (w *WAL) enterLowSpaceMode(cause error) error {
	end, reserved := w.off+recordHeaderBytes, int64(w.truncatedLogs)*w.replaceReserve()
	for _, r := range w.batch {
		required := r.op == opClose || r.op == opDrop || r.op == opDelete && !r.deletesSuffix()
		limit := w.file.size - reserved
		if r.replacesSuffix() {
			required = true
			reserved -= w.replaceReserve()
			if limit = w.file.size - reserved; r.maxDiskSize() > w.replaceReserve() {
				limit -= w.deletionReserve()
			}
		}
		switch fits := !w.needsNewFile && end+r.maxDiskSize() <= limit; {
		case required && fits:
			end += r.maxDiskSize()
		case r.replacesSuffix():
			return w.fail(fmt.Errorf("no room between a deleted suffix and its replacement: %w", cause))
		default:
			r.err = cause
		}
	}
	return nil
}

// reportDiskFull logs err and requests snapshots, which release files.
func (w *WAL) reportDiskFull(err error) error {
	w.opts.Log.Error("disk is full", "operation", "write the log", "dir", w.dir, "err", err)
	w.recycler.notifyDiskFull()
	if w.opts.OnFull != nil {
		w.opts.OnFull()
	}
	return err
}

// rollBackBatch restores the groups' write state after a batch was encoded but not written.
func (w *WAL) rollBackBatch() {
	for i := len(w.batch) - 1; i >= 0; i-- {
		r := w.batch[i]
		if r.err == nil && r.group != nil {
			w.setSuffixDeleted(r.group, r.prevState.suffixDeleted)
			r.group.writeState = r.prevState
		}
	}
}

// removeActiveFileIfEmpty removes the active file if its first write was rejected. If the empty file were
// kept, no file would record where the previous file ends.
func (w *WAL) removeActiveFileIfEmpty() error {
	if w.off > headerBytes {
		return nil
	}
	w.mu.Lock()
	w.files = slices.DeleteFunc(w.files, func(f *walFile) bool { return f == w.file })
	w.mu.Unlock()
	err := errors.Join(w.file.f.Close(), w.fs.Remove(w.file.path), w.fs.SyncDir(w.dir))
	if err != nil {
		return fmt.Errorf("%s: %w", w.file.path, err)
	}
	return nil
}

package raftlog

import (
	"errors"
	"fmt"
	"slices"

	"warren/storage/vfs"
)

// A full disk is met when a file is to be begun, because a file's blocks are
// reserved before it is used. An append fails then, which Raft survives: a
// leader steps down, a follower answers that it could not, and both try again.
// What must not fail has room in every file that nothing else takes:
//
//   - The beginning of a log can be deleted, and a damaged log dropped: it is
//     what lets files go.
//   - What replaces the end of a log can be stored. Raft deletes the one and
//     stores the other, and takes the end that it deleted for its log's if the
//     second fails: its next entries would leave a gap.
const (
	deletionReserveMax = 64 << 10
	// replaceReserve is more than what comes in one AppendEntries, but for large messages.
	replaceReserveMax = 16 << 20
)

// deletionReserve is what every file keeps for deletions, and replaceReserve for
// each log whose end is being replaced.
func (w *WAL) deletionReserve() int64 { return min(deletionReserveMax, w.opts.FileBytes/16) }
func (w *WAL) replaceReserve() int64  { return min(replaceReserveMax, w.opts.FileBytes/4) }

// setTruncated notes that a group's log has lost its end, or has it again.
func (w *WAL) setTruncated(g *GroupLog, truncated bool) {
	switch {
	case truncated && !g.truncated:
		w.truncatedLogs++
	case !truncated && g.truncated:
		w.truncatedLogs--
	}
	g.truncated = truncated
}

// maxDiskSize is what a request may take.
func (r *request) maxDiskSize() int64 {
	n := int64(r.bytes)
	if r.op == opStore {
		// One that begins the log anew, or replaces its end, says so first.
		n += recordHead * int64(len(r.logs))
	}
	return n
}

// deletesSuffix reports whether a request deletes the end of a log, and not all of it.
func (r *request) deletesSuffix() bool { return r.op == opDelete && r.first > r.group.begin }

// replacesSuffix reports whether a request stores what replaces a deleted end.
func (r *request) replacesSuffix() bool { return r.op == opStore && r.group.truncated }

// batchReplacesSuffix reports whether something in the batch must not fail.
func (w *WAL) batchReplacesSuffix() bool {
	for _, r := range w.batch {
		if r.err == nil && r.op == opStore && (r.group.truncated || r.prevState.truncated) {
			return true
		}
	}
	return false
}

// ensureSpace makes sure that the batch fits the file. Its error has changed
// nothing. On a full disk what may fail of the batch has an error then, and the
// rest fits.
func (w *WAL) ensureSpace() error {
	if w.failed != nil {
		return w.failed
	}
	needed, reserved := int64(recordHead), w.deletionReserve()+int64(w.truncatedLogs)*w.replaceReserve()
	for _, r := range w.batch {
		needed += r.maxDiskSize()
		if r.deletesSuffix() {
			reserved += w.replaceReserve()
		}
	}
	fresh := w.off <= headerBytes+recordHead // it is as large as it will be
	if !w.abandoned && (fresh || w.off+needed+reserved <= w.file.size) {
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
	case vfs.LacksDescriptor(err): // as on a full disk, no write to the log has failed
		w.opts.Log.Error("out of file descriptors", "operation", "write the log", "dir", w.dir, "err", err)
		return w.enterLowSpaceMode(err)
	}
	return w.fail(err)
}

// enterLowSpaceMode lets only what must not fail go on, and nothing into the room that is
// kept for others.
func (w *WAL) enterLowSpaceMode(cause error) error {
	end, reserved := w.off+recordHead, int64(w.truncatedLogs)*w.replaceReserve()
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
		switch fits := !w.abandoned && end+r.maxDiskSize() <= limit; {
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

// reportDiskFull says that the disk is full, and asks for snapshots, which let files go.
func (w *WAL) reportDiskFull(err error) error {
	w.opts.Log.Error("disk is full", "operation", "write the log", "dir", w.dir, "err", err)
	w.recycler.notifyDiskFull()
	return err
}

// rollBackBatch takes back what encode has noted of a batch that was not written.
func (w *WAL) rollBackBatch() {
	for i := len(w.batch) - 1; i >= 0; i-- {
		r := w.batch[i]
		if r.err == nil && r.group != nil {
			w.setTruncated(r.group, r.prevState.truncated)
			r.group.writeState = r.prevState
		}
	}
}

// dropUnused removes the file if its first write was refused: no later file
// could say where the one before it ends.
func (w *WAL) dropUnused() error {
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

package raftlog

import "errors"

const (
	// filesPerDiskMin makes a file much smaller than the free space at which a node blocks publishers. A restart takes two more.
	filesPerDiskMin = 128
	// fittedFileBytesMin is the smallest result of FileBytesFor.
	fittedFileBytesMin = 4 << 20
	// rewritesPerFreedByteMax limits what Shrink writes for the space that it frees.
	rewritesPerFreedByteMax = 4
)

// errReserveReleased takes the place of the prepared file after ReleaseReserve. nextFile then asks for another.
var errReserveReleased = errors.New("the prepared file was released")

// FileBytesFor returns the size of a WAL's files that suits a disk of the given size.
func FileBytesFor(diskBytes int64) int64 {
	const mib = 1 << 20
	return min(WALFileBytes, max(diskBytes/filesPerDiskMin/mib*mib, fittedFileBytesMin))
}

type shrinkRequest struct {
	freeBytes int64
	done      chan struct{}
}

// Shrink releases the files that the WAL can do without, on a disk that has only freeBytes left. It uses the
// recycler's usual steps in their usual order: entries are rewritten durably before their file is retired.
func (w *WAL) Shrink(freeBytes int64) {
	r := shrinkRequest{freeBytes, make(chan struct{})}
	select {
	case w.recycler.shrinkRequests <- r:
		<-r.done
	case <-w.recycler.stop:
	}
}

// shrink runs in cleanLoop.
func (rc *recycler) shrink(freeBytes int64) {
	rc.cleanAll()
	// A rewrite uses up the space that is preallocated for settlements and purges, so a new file must fit.
	if freeBytes >= rc.w.opts.FileBytes+headroomFor(rc.w.opts.FileBytes) || len(rc.spares) > 0 {
		rc.rewriteThrough = rc.lastFileWorthRewriting()
		rc.cleanAll()
		rc.rewriteThrough = 0
	}
	keep := 1
	if rc.preparedBytes.Load() > 0 {
		keep = 0
	}
	rc.dropSpares(keep)
}

// lastFileWorthRewriting returns the number of the file up to which rewriting the live entries pays best, or 0.
func (rc *recycler) lastFileWorthRewriting() (seq uint64) {
	w := rc.w
	w.mu.Lock()
	defer w.mu.Unlock()
	var garbage, live, best int64
	for _, f := range w.files[:len(w.files)-1] {
		// The end of a file is unused if the next write did not fit, and would be unused again.
		garbage += max(0, f.size-f.liveBytes.Load()-min(rewriteChunkBytes, f.size/4))
		live += f.liveBytes.Load()
		benefit := garbage*rewritesPerFreedByteMax - live
		if garbage >= w.opts.FileBytes/2 && benefit > best {
			seq, best = f.seq, benefit
		}
	}
	return seq
}

// ReserveBytes returns the space that ReleaseReserve would free.
func (w *WAL) ReserveBytes() int64 {
	return w.recycler.preparedBytes.Load() + int64(len(w.recycler.spares))*w.opts.FileBytes
}

// ReleaseReserve removes the files that are allocated for later entries. It is for a caller that needs their space
// to free more. This is crash-safe: the files have no records, recovery removes them if they reappear, and the
// next file names its predecessor, so a gap in the numbers is no loss.
func (w *WAL) ReleaseReserve() {
	rc := &w.recycler
	rc.dropSpares(0)
	done := make(chan struct{})
	select {
	case rc.releaseRequests <- done:
		<-done
	case <-rc.stop:
	}
}

package segment

import (
	"context"
	"errors"
	"slices"
	"time"
)

// A file's space returns only after its live extents have been copied, so compaction needs free space first.
// On a small disk, the files and the backlog in memory are therefore small enough for the space that a node
// keeps in reserve.
const (
	filesPerDiskMin    = 128
	backlogsPerDiskMin = 64
)

// FitDisk adapts the Pager to a disk of the given size. It must be called after LimitBacklog, and before the
// Pager has a store.
func (p *Pager) FitDisk(diskBytes int64) {
	p.fileBytes = min(p.fileBytes, max(diskBytes/filesPerDiskMin, p.chunkBytes))
	p.backlogBytesMax.Store(min(p.backlogBytesMax.Load(), max(diskBytes/backlogsPerDiskMin, 2*p.chunkBytes)))
}

// DiskUsage describes the disk space of a Folder.
type DiskUsage struct {
	LiveFiles    map[string]bool // the IDs of the files that have live messages
	PinnedBytes  int64           // of the files that only views still use
	UnsavedBytes int64           // see Pager.Unsaved
}

// DiskUsage examines all chunks. The caller must not hold an owner's lock.
func (f *Folder) DiskUsage() DiskUsage {
	u := DiskUsage{LiveFiles: map[string]bool{}}
	for _, s := range f.stores() {
		u.UnsavedBytes += s.unsavedBytes.Load()
		for x := range s.liveBytesByFile() {
			u.LiveFiles[x.id] = true
		}
	}
	for _, x := range f.listFiles() {
		if !u.LiveFiles[x.id] && !x.isCurrent.Load() && x.refs.Load() > 0 {
			u.PinnedBytes += x.size.Load()
		}
	}
	return u
}

// stores returns the folder's stores. There are two during a restore.
func (f *Folder) stores() []*Store {
	f.pager.mu.Lock()
	defer f.pager.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.pager.stores), func(s *Store) bool { return s.folder != f })
}

// Compaction limits a call of Folder.Compact.
type Compaction struct {
	BelowPercent int64 // the utilization below which a file is compacted
	Bytes        int64 // how much may be written
	// SavedBytes is how much of that may come from files that a snapshot may link. Their space returns only
	// when that snapshot is deleted.
	SavedBytes int64
}

// Compacted is the result of Folder.Compact.
type Compacted struct {
	Files        int
	GarbageBytes int64 // of the sparse files that the limits have excluded
}

type compactRequest struct {
	folder *Folder
	limits Compaction
	result Compacted
	done   chan error // cap 1
}

var errStopped = errors.New("the pager has stopped")

// Compact compacts the sparsest files now, and removes the unused ones. It is for a disk that is short of space.
// Periodic compaction, which does not know the free space, pauses while Compact is called regularly.
//
// A crash at any point is harmless: Compact only appends to files and removes the folder's own names, and a
// restart uses the names and lengths in a snapshot.
func (f *Folder) Compact(ctx context.Context, limits Compaction) (Compacted, error) {
	r := &compactRequest{folder: f, limits: limits, done: make(chan error, 1)}
	select {
	case f.pager.compactRequests <- r:
	case <-f.pager.stopCh:
		return Compacted{}, errStopped
	case <-ctx.Done():
		return Compacted{}, ctx.Err()
	}
	select {
	case err := <-r.done:
		return r.result, err
	case <-ctx.Done():
		return Compacted{}, ctx.Err()
	}
}

// CompactScratch is Compact for all folders of a scratch Pager.
func (p *Pager) CompactScratch(ctx context.Context, limits Compaction) (total Compacted, err error) {
	for _, s := range p.storesBySize() {
		c, err := s.folder.Compact(ctx, limits)
		if err != nil {
			return total, err
		}
		total.Files, total.GarbageBytes = total.Files+c.Files, total.GarbageBytes+c.GarbageBytes
	}
	return total, nil
}

// serveCompaction runs on the writer goroutine.
func (p *Pager) serveCompaction(r *compactRequest) {
	p.lastCompactRequest = time.Now()
	p.retireEmptyFiles()
	p.removeUnusedFiles()
	for _, s := range r.folder.stores() {
		for _, f := range r.selectFiles(s) {
			err := p.compact(s, f)
			p.removeUnusedFiles()
			if err != nil {
				r.done <- err
				return
			}
			r.result.Files++
		}
	}
	r.done <- nil
}

// selectFiles returns the sparsest files that fit the limits, and ends writing to them.
func (r *compactRequest) selectFiles(s *Store) (files []*file) {
	limits := &r.limits
	selectedBytes := int64(0)
	for _, x := range s.sparseFiles(limits.BelowPercent) {
		isSaved := x.file.syncedBytes.Load() > 0
		fits := x.liveBytes <= limits.Bytes && (!isSaved || x.liveBytes <= limits.SavedBytes)
		if !fits || selectedBytes >= compactBytes || !r.folder.endWriting(x.file) {
			r.result.GarbageBytes += x.extentBytes - x.liveBytes
			continue
		}
		selectedBytes += x.liveBytes
		limits.Bytes -= x.liveBytes
		if isSaved {
			limits.SavedBytes -= x.liveBytes
		}
		files = append(files, x.file)
	}
	return files
}

// endWriting retires x if it is a writer's current file. It returns false if a snapshot is writing to x. It runs
// on the writer goroutine.
func (f *Folder) endWriting(x *file) bool {
	if f.pageWriter.current == x {
		f.pageWriter.retire()
	}
	w := f.takeSnapshotWriter()
	if w != nil {
		if w.current == x {
			w.retire()
		}
		f.returnSnapshotWriter(w)
	}
	return !x.isCurrent.Load()
}

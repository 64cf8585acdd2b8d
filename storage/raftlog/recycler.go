package raftlog

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

const (
	walSuffix   = ".wal"
	newSuffix   = ".new"   // being created
	spareSuffix = ".spare" // retired, and waiting for reuse

	// sparesMax is the maximum number of files that wait for reuse. Their blocks are already written, so
	// syncing them writes no metadata.
	sparesMax = 4
	// Up to rewriteBytesMax of live entries are rewritten to release the oldest file, in chunks of
	// rewriteChunkBytes.
	rewriteBytesMax   = 4 << 20
	rewriteChunkBytes = 1 << 20
	// With more than snapshotThresholdFiles files plus snapshotThresholdFilesPerGroup for each group, the
	// groups in the oldest file are asked for a snapshot. At twice that number its live entries are
	// rewritten, whatever their size.
	snapshotThresholdFiles         = 16
	snapshotThresholdFilesPerGroup = 8
	// diskFullInterval is how often, on a full disk, snapshots are requested and rewrites are retried.
	diskFullInterval = 10 * time.Second
)

// recycler creates files ahead of time and releases those that no group needs. Both can be slow, so they run
// in the background.
type recycler struct {
	w                   *WAL
	prepared            chan preparedFile // unbuffered, so only one file is prepared ahead
	spares              chan *walFile
	wakeCh              chan struct{} // cap 1
	diskFull            atomic.Bool   // the disk was full, and no snapshot has been requested since
	lastSnapshotRequest time.Time     // because of a full disk; owned by cleanLoop
	lastRewriteFailure  time.Time     // for lack of space or descriptors; owned by cleanLoop
	filesStarted        atomic.Uint64 // number of files handed to the writer
	filesAtIdleCheck    uint64        // owned by cleanLoop
	filesAtAgedSignal   uint64        // owned by cleanLoop
	idleBudget          int           // files that compactIdle may still release; owned by cleanLoop
	rewriteThrough      uint64        // the last file that shrink releases, or 0; owned by cleanLoop
	preparedBytes       atomic.Int64  // size of the prepared file, or 0
	shrinkRequests      chan shrinkRequest
	releaseRequests     chan chan struct{} // see ReleaseReserve
	stop                chan struct{}
	wg                  sync.WaitGroup
	nextSeq             uint64 // owned by WAL.open, then by prepareLoop
}

type preparedFile struct {
	file *walFile
	err  error
}

func (rc *recycler) init(w *WAL, nextSeq uint64) {
	*rc = recycler{
		w: w, nextSeq: nextSeq, prepared: make(chan preparedFile), spares: make(chan *walFile, sparesMax),
		wakeCh: make(chan struct{}, 1), stop: make(chan struct{}),
		shrinkRequests: make(chan shrinkRequest), releaseRequests: make(chan chan struct{}),
	}
}

func (rc *recycler) start() {
	rc.wg.Go(rc.prepareLoop)
	rc.wg.Go(rc.cleanLoop)
	rc.wake()
}

// close stops the goroutines. It is called after the last write.
func (rc *recycler) close() {
	close(rc.stop)
	rc.wg.Wait()
}

func (rc *recycler) wake() { signal(rc.wakeCh) }

func (rc *recycler) notifyDiskFull() {
	rc.diskFull.Store(true)
	rc.wake()
}

// nextFile returns a file of at least minSize bytes. One goroutine creates all files, so they are used in
// sequence order.
func (rc *recycler) nextFile(minSize int64) (*walFile, error) {
	prepared := <-rc.prepared
	if prepared.err != nil {
		prepared = <-rc.prepared // the error may be stale
	}
	for errors.Is(prepared.err, errReserveReleased) {
		prepared = <-rc.prepared
	}
	if prepared.err != nil {
		return nil, prepared.err
	}
	rc.filesStarted.Add(1)
	if prepared.file.size >= minSize {
		return prepared.file, nil
	}
	if err := prepared.file.f.Allocate(minSize); err != nil {
		rc.discard(prepared.file)
		return nil, err
	}
	prepared.file.size = minSize
	return prepared.file, nil
}

func (rc *recycler) prepareLoop() {
	for {
		f, err := rc.createFile(rc.w.opts.FileBytes)
		if !rc.offer(preparedFile{f, err}) {
			return
		}
	}
}

// offer waits until the writer takes p, and returns false if the recycler stops first.
func (rc *recycler) offer(p preparedFile) bool {
	if p.err == nil {
		rc.preparedBytes.Store(p.file.size)
	}
	release := func() {
		if p.err == nil {
			rc.discard(p.file)
		}
		p = preparedFile{err: errReserveReleased}
		rc.preparedBytes.Store(0)
	}
	for {
		select {
		case rc.prepared <- p:
			rc.preparedBytes.Store(0)
			return true
		case done := <-rc.releaseRequests:
			release()
			close(done)
		case <-rc.stop:
			release()
			return false
		}
	}
}

// discard closes and removes an unused file. After a crash, recovery removes it.
func (rc *recycler) discard(f *walFile) {
	if err := errors.Join(f.f.Close(), rc.w.fs.Remove(f.path)); err != nil {
		rc.w.opts.Log.Warn("failed to delete an unused Raft log file", "file", f.path, "err", err)
	}
}

// createFile creates the next file. It syncs the header before the rename, and the directory before any
// record is written.
func (rc *recycler) createFile(size int64) (*walFile, error) {
	seq := rc.nextSeq
	path := filepath.Join(rc.w.dir, fmt.Sprintf("%016x%s", seq, walSuffix))
	f, tmp, err := rc.reuseOrAllocate(path, size)
	if err != nil {
		return nil, err
	}
	var random [8]byte
	rand.Read(random[:]) // never fails: crypto/rand terminates the process instead
	header := appendFileHeader(nil, seq, binary.LittleEndian.Uint64(random[:]), time.Now())
	_, f.seed, _ = readFileHeader(header)
	f.seq, f.path, f.header = seq, path, header
	_, err = f.f.WriteAt(header, 0)
	if err == nil {
		err = f.f.Sync() // includes the size and the allocation
	}
	if err == nil {
		err = rc.w.fs.Rename(tmp, path)
	}
	if err == nil {
		err = rc.w.fs.SyncDir(rc.w.dir)
	}
	if err != nil {
		return nil, errors.Join(err, f.f.Close(), rc.w.fs.Remove(tmp), rc.w.fs.Remove(path))
	}
	rc.nextSeq++
	return f, nil
}

// reuseOrAllocate returns a spare file, or a new one of the given size, and its temporary name.
func (rc *recycler) reuseOrAllocate(path string, size int64) (f *walFile, tmp string, err error) {
	select {
	case f := <-rc.spares:
		rc.w.filesRecycled.Add(1)
		return &walFile{f: f.f, size: f.size, writtenTo: f.writtenTo}, f.path, nil
	default:
	}
	tmp = path + newSuffix
	file, err := rc.w.fs.Create(tmp)
	if err != nil {
		return nil, "", err
	}
	file.BypassCache()
	if err := allocateWithHeadroom(file, size); err != nil {
		return nil, "", errors.Join(err, file.Close(), rc.w.fs.Remove(tmp))
	}
	return &walFile{f: file, size: size}, tmp, nil
}

func (rc *recycler) cleanLoop() {
	ticker := time.NewTicker(idleInterval)
	defer ticker.Stop()
	for {
		select {
		case <-rc.wakeCh:
			rc.cleanAll()
		case r := <-rc.shrinkRequests:
			rc.shrink(r.freeBytes)
			close(r.done)
		case <-ticker.C:
			if rc.idleSinceLastCheck() {
				rc.compactIdle()
			}
		case <-rc.stop:
			return
		}
	}
}

func (rc *recycler) cleanAll() {
	for more, err := true, error(nil); more; {
		if more, err = rc.cleanOldest(); err != nil {
			rc.w.opts.Log.Error("failed to release an old Raft log file", "err", err)
			return
		}
		select {
		case <-rc.stop:
			return
		default:
		}
	}
}

// cleanOldest takes one step towards releasing the oldest file, and reports whether another may be possible.
// Files are released in order, because a record must outlive the earlier entries that it replaces or deletes.
func (rc *recycler) cleanOldest() (more bool, err error) {
	w := rc.w
	if w.hasUnrepairedCorruption() {
		return false, nil
	}
	w.mu.Lock()
	files, groups, oldest := len(w.files), len(w.groups), w.files[0]
	// The next file must hold a durable write, so that recovery finds the log. A file without one would be
	// ignored, and is removed if its first write is rejected.
	hasSuccessor := files > 1 && w.files[1].hasRecords.Load()
	w.mu.Unlock()
	if !hasSuccessor {
		return false, nil
	}
	threshold := snapshotThreshold(groups)
	switch live := oldest.liveBytes.Load(); {
	case live == 0:
		return true, rc.retire(oldest)
	case time.Since(rc.lastRewriteFailure) >= diskFullInterval &&
		(live <= min(rewriteBytesMax, w.opts.FileBytes/16) || files > 2*threshold || oldest.seq <= rc.rewriteThrough || rc.idleBudget > 0 && rc.isSparse()):
		more, err := rc.rewriteLiveEntries(oldest)
		if vfs.IsFull(err) || vfs.IsOutOfDescriptors(err) { // avoid a busy loop: the failure wakes the recycler
			rc.lastRewriteFailure = time.Now()
		}
		return more, err
	case files > threshold || rc.shouldRequestSnapshots():
		rc.requestSnapshots(oldest)
	case files > recentFiles:
		rc.signalAged(oldest)
	}
	return false, nil
}

// snapshotThreshold returns the number of files above which the groups in the oldest one are asked for a snapshot.
func snapshotThreshold(groups int) int {
	return snapshotThresholdFiles + snapshotThresholdFilesPerGroup*groups
}

// shouldRequestSnapshots reports whether a full disk calls for snapshots, at most once per diskFullInterval.
func (rc *recycler) shouldRequestSnapshots() bool {
	if time.Since(rc.lastSnapshotRequest) < diskFullInterval || !rc.diskFull.Swap(false) {
		return false
	}
	rc.lastSnapshotRequest = time.Now()
	return true
}

// retire removes a file without live entries from the log. The removal is durable before the next file is
// retired, because recovery treats a missing file between two others as corruption.
func (rc *recycler) retire(f *walFile) error {
	w := rc.w
	spare := f.path + spareSuffix
	if len(rc.spares) == cap(rc.spares) || f.size != w.opts.FileBytes {
		spare = ""
		if err := w.fs.Remove(f.path); err != nil {
			return err
		}
	} else if err := w.fs.Rename(f.path, spare); errors.Is(err, fs.ErrNotExist) {
		// An earlier rename took effect despite returning an error. The file has the spare name or none, and
		// is not reused.
		if err := w.fs.Remove(spare); err != nil {
			return err
		}
		spare = ""
	} else if err != nil {
		return err
	}
	if err := w.fs.SyncDir(w.dir); err != nil {
		// Without a descriptor no sync was attempted. The file stays the oldest, so the next attempt syncs
		// before another is retired.
		if !vfs.IsOutOfDescriptors(err) {
			w.opts.Fatal(fmt.Errorf("%s: %w", w.dir, err))
		}
		return err
	}
	w.mu.Lock()
	w.files = slices.Delete(w.files, 0, 1)
	w.mu.Unlock()
	rc.idleBudget--
	if spare == "" {
		return f.f.Close()
	}
	// The old contents are never read, and cached pages slow down writes: a direct write must invalidate them
	// first, and a buffered write makes Linux write back every folio that it touches in full.
	if err := f.f.DropCache(); err != nil {
		w.opts.Log.Warn("failed to evict an old Raft log file from the page cache", "file", spare, "err", err)
	}
	// Readers with a stale ref get a checksum mismatch, and look the entry up again.
	rc.spares <- &walFile{f: f.f, path: spare, size: f.size, writtenTo: f.writtenTo} // does not block: this is the only sender
	return nil
}

// liveEntry is an entry to be rewritten to the active file.
type liveEntry struct {
	oldRef entryRef
	log    raft.Log
}

// rewriteLiveEntries copies one chunk of f's live entries to the active file.
func (rc *recycler) rewriteLiveEntries(f *walFile) (more bool, err error) {
	for _, g := range rc.w.allGroups() {
		list, bytes, err := g.readLiveEntries(f)
		if errors.Is(err, ErrDamaged) { // Raft may never read this entry, so report it
			g.corruption.Store(&err)
			signal(g.pinnedCh)
		}
		if err != nil {
			return false, fmt.Errorf("carry entries of group %d: %w", g.gid, err)
		}
		if len(list) == 0 {
			continue
		}
		if err := rc.w.submit(&request{group: g, op: opRewrite, rewrites: list, bytes: bytes}, false); err != nil {
			if errors.Is(err, ErrClosed) {
				err = nil
			}
			return false, err
		}
		rc.w.entriesRewritten.Add(uint64(len(list)))
		return true, nil
	}
	return true, nil // the entries were deleted meanwhile
}

// readLiveEntries reads the group's first chunk of entries in f.
func (g *GroupLog) readLiveEntries(f *walFile) (list []liveEntry, bytes int, err error) {
	g.mu.RLock()
	for i, r := range g.refs {
		if r.file == f && (bytes == 0 || bytes+int(r.diskSize()) <= rewriteChunkBytes) {
			list = append(list, liveEntry{oldRef: r, log: raft.Log{Index: g.first + uint64(i)}})
			bytes += int(r.diskSize())
		}
	}
	g.mu.RUnlock()
	for i := range list {
		c := &list[i]
		err := c.oldRef.read(g.gid, c.log.Index, &c.log)
		if current, ok := g.findRef(c.log.Index); err != nil && ok && current == c.oldRef {
			return nil, 0, err
		} else if err != nil {
			return list[:i], bytes, nil // the entry was deleted meanwhile
		}
	}
	return list, bytes, nil
}

// encodeRewrite encodes the entries that are still at their old location. The request is alone in its batch,
// so all earlier writes have been applied.
func (w *WAL) encodeRewrite(buf []byte, r *request) []byte {
	r.rewrites = slices.DeleteFunc(r.rewrites, func(c liveEntry) bool {
		current, ok := r.group.findRef(c.log.Index)
		return !ok || current != c.oldRef
	})
	for i := range r.rewrites {
		l := &r.rewrites[i].log
		w.addRef(len(buf), l)
		buf = appendEntry(buf, kindRewrite, r.group.gid, l, w.file.seed)
	}
	return buf
}

func (w *WAL) applyRewrite(g *GroupLog, list []liveEntry) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, c := range list {
		ref := &g.refs[c.log.Index-g.first]
		g.subLiveBytes(*ref)
		*ref = w.batchRefs[i]
		g.addLiveBytes(*ref)
	}
}

// requestSnapshots signals Pinned for the groups with entries in f.
func (rc *recycler) requestSnapshots(f *walFile) {
	for _, g := range rc.w.allGroups() {
		if g.hasEntriesIn(f) {
			signal(g.pinnedCh)
		}
	}
}

func (g *GroupLog) hasEntriesIn(f *walFile) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return slices.ContainsFunc(g.refs, func(r entryRef) bool { return r.file == f })
}

// signal sends on ch without blocking.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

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
	newSuffix   = ".new"   // being made
	spareSuffix = ".spare" // no group needs it; to be used again

	// sparesMax is how many files wait to be used again. Their blocks are written
	// already: a sync of one of them writes no metadata at all.
	sparesMax = 4
	// rewriteBytesMax of live entries are copied forward so that the oldest file
	// can go, rewriteChunkBytes at a time.
	rewriteBytesMax   = 4 << 20
	rewriteChunkBytes = 1 << 20
	// A group may keep pinFilesEach files, and all together pinFiles more, before
	// the groups in the oldest one are asked for a snapshot. At twice as many
	// files what is left in the oldest one is carried, however much it is.
	pinFiles     = 16
	pinFilesEach = 8
	// diskFullInterval is how often a full disk has the groups in the oldest file
	// asked for a snapshot, and is tried again for what is carried.
	diskFullInterval = 10 * time.Second
)

// recycler makes files before they are needed and lets go of those that no group
// needs any more. Both may take long, and neither stands in a write's way.
type recycler struct {
	w                   *WAL
	prepared            chan preparedFile // without a buffer: one file is ready, and no more
	spares              chan *walFile
	wakeCh              chan struct{} // cap 1
	diskFull            atomic.Bool   // the disk was, and nobody has been asked for a snapshot yet
	lastSnapshotRequest time.Time     // owned by clean: when somebody was, for that reason
	lastRewriteFailure  time.Time     // owned by clean: when the full disk had no room for what is carried
	started             atomic.Uint64 // files that were handed out to be written to
	startedAtIdleCheck  uint64        // owned by clean: begun when it last looked
	startedAtAgedSignal uint64        // owned by clean: begun when it last asked groups to let an old file go
	idleBudget          int           // owned by clean: files that may go yet because the log rests
	stop                chan struct{}
	wg                  sync.WaitGroup
	nextSeq             uint64 // owned by who makes files: open, then the goroutine prepare
}

type preparedFile struct {
	file *walFile
	err  error
}

func (k *recycler) init(w *WAL, nextSeq uint64) {
	*k = recycler{
		w: w, nextSeq: nextSeq, prepared: make(chan preparedFile), spares: make(chan *walFile, sparesMax),
		wakeCh: make(chan struct{}, 1), stop: make(chan struct{}),
	}
}

func (k *recycler) start() {
	k.wg.Go(k.prepareLoop)
	k.wg.Go(k.cleanLoop)
	k.wake()
}

// close is called when nothing will be written any more.
func (k *recycler) close() {
	close(k.stop)
	k.wg.Wait()
}

func (k *recycler) wake() { signal(k.wakeCh) }

// notifyDiskFull says that the disk is full.
func (k *recycler) notifyDiskFull() {
	k.diskFull.Store(true)
	k.wake()
}

// nextFile is a file with at least room bytes. Only one goroutine makes files, so
// they are used in the order of their numbers.
func (k *recycler) nextFile(minSize int64) (*walFile, error) {
	m := <-k.prepared
	if m.err != nil {
		m = <-k.prepared // that try may have been long ago
	}
	if m.err != nil {
		return nil, m.err
	}
	k.started.Add(1)
	if m.file.size >= minSize {
		return m.file, nil
	}
	if err := m.file.f.Allocate(minSize); err != nil {
		k.discard(m.file)
		return nil, err
	}
	m.file.size = minSize
	return m.file, nil
}

func (k *recycler) prepareLoop() {
	for {
		f, err := k.createFile(k.w.opts.FileBytes)
		select {
		case k.prepared <- preparedFile{f, err}:
		case <-k.stop:
			if err == nil {
				k.discard(f)
			}
			return
		}
	}
}

// discard closes and removes a file that was never used. What is left of it
// after a crash, recovery removes.
func (k *recycler) discard(f *walFile) {
	if err := errors.Join(f.f.Close(), k.w.fs.Remove(f.path)); err != nil {
		k.w.opts.Log.Warn("failed to delete an unused Raft log file", "file", f.path, "err", err)
	}
}

// createFile makes the next file. It has its name when its header is on disk,
// and is durable with its name before anything is written to it.
func (k *recycler) createFile(size int64) (*walFile, error) {
	seq := k.nextSeq
	path := filepath.Join(k.w.dir, fmt.Sprintf("%016x%s", seq, walSuffix))
	f, tmp, err := k.reuseOrAllocate(path, size)
	if err != nil {
		return nil, err
	}
	var random [8]byte
	rand.Read(random[:]) // never fails: crypto/rand ends the process instead
	header := appendFileHeader(nil, seq, binary.LittleEndian.Uint64(random[:]), time.Now())
	_, f.seed, _ = readFileHeader(header)
	f.seq, f.path, f.header = seq, path, header
	_, err = f.f.WriteAt(header, 0)
	if err == nil {
		err = f.f.Sync() // the size and the blocks, too
	}
	if err == nil {
		err = k.w.fs.Rename(tmp, path)
	}
	if err == nil {
		err = k.w.fs.SyncDir(k.w.dir)
	}
	if err != nil {
		return nil, errors.Join(err, f.f.Close(), k.w.fs.Remove(tmp), k.w.fs.Remove(path))
	}
	k.nextSeq++
	return f, nil
}

// reuseOrAllocate is a file to be made into the one at path: a spare one, or a new one of a size.
func (k *recycler) reuseOrAllocate(path string, size int64) (f *walFile, tmp string, err error) {
	select {
	case f := <-k.spares:
		k.w.recycled.Add(1)
		return &walFile{f: f.f, size: f.size, writtenTo: f.writtenTo}, f.path, nil
	default:
	}
	tmp = path + newSuffix
	file, err := k.w.fs.Create(tmp)
	if err != nil {
		return nil, "", err
	}
	file.BypassCache()
	if err := allocateWithHeadroom(file, size); err != nil {
		return nil, "", errors.Join(err, file.Close(), k.w.fs.Remove(tmp))
	}
	return &walFile{f: file, size: size}, tmp, nil
}

func (k *recycler) cleanLoop() {
	ticker := time.NewTicker(idleInterval)
	defer ticker.Stop()
	for {
		select {
		case <-k.wakeCh:
			k.cleanAll()
		case <-ticker.C:
			if k.checkIdle() {
				k.compactIdle()
			}
		case <-k.stop:
			return
		}
	}
}

func (k *recycler) cleanAll() {
	for more, err := true, error(nil); more; {
		if more, err = k.cleanOldest(); err != nil {
			k.w.opts.Log.Error("failed to release an old Raft log file", "err", err)
			return
		}
		select {
		case <-k.stop:
			return
		default:
		}
	}
}

// cleanOldest does one step to let go of the oldest file, and reports whether
// another one may be possible. Files go in order: what a later one says of
// entries in an earlier one must outlive it.
func (k *recycler) cleanOldest() (more bool, err error) {
	w := k.w
	if w.hasUnrepairedCorruption() {
		return false, nil
	}
	w.mu.Lock()
	files, groups, oldest := len(w.files), len(w.groups), w.files[0]
	// The next one must tell recovery that there was a log, and where it goes on:
	// one that was begun and not written to yet would be taken for no file at all,
	// and goes if its first write is refused.
	hasSuccessor := files > 1 && w.files[1].hasRecords.Load()
	w.mu.Unlock()
	if !hasSuccessor {
		return false, nil
	}
	allowed := pinFiles + pinFilesEach*groups
	switch live := oldest.live.Load(); {
	case live == 0:
		return true, k.retire(oldest)
	case time.Since(k.lastRewriteFailure) >= diskFullInterval &&
		(live <= min(rewriteBytesMax, w.opts.FileBytes/16) || files > 2*allowed || k.idleBudget > 0 && k.isSparse()):
		more, err := k.rewriteLiveEntries(oldest)
		if vfs.IsFull(err) || vfs.LacksDescriptor(err) { // a refusal wakes the recycler
			k.lastRewriteFailure = time.Now()
		}
		return more, err
	case files > allowed || k.shouldRequestSnapshots():
		k.requestSnapshots(oldest)
	case files > recentFiles:
		k.signalAged(oldest)
	}
	return false, nil
}

// shouldRequestSnapshots reports whether the disk is full and snapshots are to be asked for.
func (k *recycler) shouldRequestSnapshots() bool {
	if time.Since(k.lastSnapshotRequest) < diskFullInterval || !k.diskFull.Swap(false) {
		return false
	}
	k.lastSnapshotRequest = time.Now()
	return true
}

// retire takes a file that holds nothing live out of the log. Its name is gone
// for good before the next file may go: a file that is missing between two
// others means damage.
func (k *recycler) retire(f *walFile) error {
	w := k.w
	spare := f.path + spareSuffix
	if len(k.spares) == cap(k.spares) || f.size != w.opts.FileBytes {
		spare = ""
		if err := w.fs.Remove(f.path); err != nil {
			return err
		}
	} else if err := w.fs.Rename(f.path, spare); errors.Is(err, fs.ErrNotExist) {
		// An earlier try was done, and answered an error all the same. The file
		// has the other name then, or none; it is not waited for under either.
		if err := w.fs.Remove(spare); err != nil {
			return err
		}
		spare = ""
	} else if err != nil {
		return err
	}
	if err := w.fs.SyncDir(w.dir); err != nil {
		// Without a descriptor no sync was attempted. The file stays the oldest, so the next try syncs before another goes.
		if !vfs.LacksDescriptor(err) {
			w.opts.Fatal(fmt.Errorf("%s: %w", w.dir, err))
		}
		return err
	}
	w.mu.Lock()
	w.files = slices.Delete(w.files, 0, 1)
	w.mu.Unlock()
	k.idleBudget--
	if spare == "" {
		return f.f.Close()
	}
	// Nobody will read what it holds, and a write to pages that are still in memory
	// costs more. One past the cache has to drop them first. One through it makes Linux
	// write each piece of memory that it touches, however large, as a whole.
	if err := f.f.DropCache(); err != nil {
		w.opts.Log.Warn("failed to evict an old Raft log file from the page cache", "file", spare, "err", err)
	}
	// Readers that hold the old file see other bytes under another checksum, and look again.
	k.spares <- &walFile{f: f.f, path: spare, size: f.size, writtenTo: f.writtenTo} // has room: nobody else fills it
	return nil
}

// liveEntry is an entry on its way to a newer file.
type liveEntry struct {
	at  ref // where it was found
	log raft.Log
}

// rewriteLiveEntries copies some of a file's live entries to where the log is written.
func (k *recycler) rewriteLiveEntries(f *walFile) (more bool, err error) {
	for _, g := range k.w.allGroups() {
		list, bytes, err := g.readLiveEntries(f)
		if errors.Is(err, ErrDamaged) { // Raft may have no use for that entry, and never find out
			g.corruption.Store(&err)
			signal(g.pinned)
		}
		if err != nil {
			return false, fmt.Errorf("carry entries of group %d: %w", g.gid, err)
		}
		if len(list) == 0 {
			continue
		}
		if err := k.w.submit(&request{group: g, op: opRewrite, rewrites: list, bytes: bytes}, false); err != nil {
			if errors.Is(err, ErrClosed) {
				err = nil
			}
			return false, err
		}
		k.w.rewritten.Add(uint64(len(list)))
		return true, nil
	}
	return true, nil // they have gone meanwhile
}

// readLiveEntries reads the group's first entries in f.
func (g *GroupLog) readLiveEntries(f *walFile) (list []liveEntry, bytes int, err error) {
	g.mu.RLock()
	for i, r := range g.refs {
		if r.file == f && (bytes == 0 || bytes+int(r.diskSize()) <= rewriteChunkBytes) {
			list = append(list, liveEntry{at: r, log: raft.Log{Index: g.first + uint64(i)}})
			bytes += int(r.diskSize())
		}
	}
	g.mu.RUnlock()
	for i := range list {
		c := &list[i]
		err := c.at.read(g.gid, c.log.Index, &c.log)
		if current, ok := g.find(c.log.Index); err != nil && ok && current == c.at {
			return nil, 0, err
		} else if err != nil {
			return list[:i], bytes, nil // it has gone meanwhile
		}
	}
	return list, bytes, nil
}

// encodeRewrite writes what is still where it was found. No other request is in
// the batch: all that was written before is in effect.
func (w *WAL) encodeRewrite(buf []byte, r *request) []byte {
	r.rewrites = slices.DeleteFunc(r.rewrites, func(c liveEntry) bool {
		current, ok := r.group.find(c.log.Index)
		return !ok || current != c.at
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
		at := &g.refs[c.log.Index-g.first]
		g.release(*at)
		*at = w.batchRefs[i]
		g.retain(*at)
	}
}

// requestSnapshots asks the groups whose entries are in f for a snapshot.
func (k *recycler) requestSnapshots(f *walFile) {
	for _, g := range k.w.allGroups() {
		if g.hasEntriesIn(f) {
			signal(g.pinned)
		}
	}
}

// hasEntriesIn reports whether a file has entries of the group.
func (g *GroupLog) hasEntriesIn(f *walFile) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return slices.ContainsFunc(g.refs, func(r ref) bool { return r.file == f })
}

// signal fills a mailbox with room for one, unless it is full.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

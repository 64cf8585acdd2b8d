package segment

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/budget"
	"warren/internal/tick"
	"warren/internal/tuning"
	"warren/storage/vfs"
)

const (
	// pageOutBytes is how much is paged out before the stores are compared again.
	pageOutBytes = 4 << 20
	// retryAfter is the delay after a page-out that freed too little.
	retryAfter = time.Second
	// compactInterval is how often one sparse file is compacted.
	compactInterval = 5 * time.Second
)

// Pager keeps the bodies of a node's groups within a memory budget. It has a writer and a reader goroutine,
// which hold neither its lock nor an owner's during I/O. It is safe for concurrent use.
type Pager struct {
	fs                 vfs.FS
	cacheBytes         int64           // see Limits
	memory             *budget.Account // may be nil
	maxBytes           int64           // see Limits
	fileBytes          int64           // size at which a file is full
	chunkBytes         int64           // size at which a chunk is full
	initialReservation time.Duration   // see evict.go
	epoch              time.Time
	indexOpts          IndexOptions
	log                *slog.Logger
	scratch            *scratch // nil unless it is a scratch Pager

	residentBytes atomic.Int64 // memory of all stores
	loadedBytes   atomic.Int64 // the part of residentBytes that was read from disk
	excerptBytes  atomic.Int64 // the part of residentBytes that is in excerpts; not in loadedBytes
	// extraDiskBytes is the value that Unwritten returns.
	extraDiskBytes atomic.Int64

	wakeWriter      chan struct{} // cap 1: wakes the writer goroutine
	stopCh          chan struct{} // closed when stopped is set
	stats           pagerCounters
	lastWriteFailed bool   // owned by writeLoop
	lastRefusal     string // why the last write was not attempted, or ""; owned by writeLoop
	readBuf         []byte // owned by readLoop

	compactDue         <-chan time.Time // owned by writeLoop
	turn               atomic.Uint64    // a float64; see SetTurn
	compactRequests    chan *compactRequest
	lastCompactRequest time.Time // owned by writeLoop

	backlogBytes    atomic.Int64 // memory of the backlog chunks
	backlogBytesMax atomic.Int64 // 0 if only the budget limits the backlog

	mu                sync.Mutex
	changed           *sync.Cond // signals a change to any of the following
	stores            []*Store
	reads             []readRequest // at most one for each chunk, and one for each excerpt, Scan and Fetch
	prefetches        []readRequest // at most two for each chunk; served only while reads is empty
	unusedFiles       []*file
	closedFolders     []*Folder // their pageWriter may still have a file open
	passCount         uint64    // completed by the writer goroutine
	lastPassFellShort bool      // the last pass could not free enough
	writeFailed       bool      // the last pass fell short because of a write error
	stopped           bool
	waitsCanceled     bool // see CancelWaits
	wg                sync.WaitGroup
}

type pagerCounters struct{ chunksOut, chunksIn, bytesOut, bytesIn atomic.Uint64 }

// PagerStats holds the counters of a Pager.
type PagerStats struct {
	HotBytes, BudgetBytes int64  // memory used by in-memory chunks, and its limit
	ChunksOut, ChunksIn   uint64 // written and read
	BytesOut, BytesIn     uint64
}

// IndexOptions defines what is known about a paged-out message without reading its body.
type IndexOptions struct {
	// Weigh returns the weight of a body, as reported by Scan. It is also called from the Pager's goroutine.
	Weigh func(body []byte) uint32
	// Flags is the mask of the flags that FlagsAndPriority returns.
	Flags uint8
}

// NewPager returns a Pager that pages out when its stores use more than budget bytes. While it cannot write,
// they may use up to maxBytes; see WaitForPageOut.
func NewPager(fs vfs.FS, budget, maxBytes int64, indexOpts IndexOptions, log *slog.Logger) *Pager {
	return NewPagerWithin(fs, Limits{CacheBytes: budget, MostBytes: maxBytes}, indexOpts, log)
}

// Limits bound the memory of a Pager.
type Limits struct {
	// Account counts the memory. It may be nil if CacheBytes is set.
	Account *budget.Account
	// CacheBytes is the memory above which bodies are paged out. If 0, it follows the Account's limit.
	CacheBytes int64
	// MostBytes is the hard memory limit, which applies while writes fail; see WaitForPageOut.
	MostBytes int64
}

// LimitOfCache returns the memory at which WaitForPageOut blocks, for a cache of the given size.
func LimitOfCache(bytes int64) int64 { return bytes + bytes/2 }

// CacheOfLimit is the inverse of LimitOfCache.
func CacheOfLimit(bytes int64) int64 { return bytes / 3 * 2 }

// NewPagerWithin is like NewPager, but takes Limits, which can name an account.
func NewPagerWithin(fs vfs.FS, l Limits, indexOpts IndexOptions, log *slog.Logger) *Pager {
	p := newPager(fs, l.CacheBytes, indexOpts, log)
	p.start(l)
	return p
}

func (p *Pager) start(l Limits) {
	p.memory, p.maxBytes, p.initialReservation = l.Account, l.MostBytes, initialReservation
	p.wg.Go(p.writeLoop) // Close stops both goroutines
	p.wg.Go(p.readLoop)
}

// newPager returns a Pager without starting its goroutines.
func newPager(fs vfs.FS, budget int64, indexOpts IndexOptions, log *slog.Logger) *Pager {
	p := &Pager{
		fs: fs, cacheBytes: budget, epoch: time.Now(), maxBytes: math.MaxInt64, fileBytes: fileBytes, chunkBytes: chunkBytes, indexOpts: indexOpts, log: log,
		wakeWriter: make(chan struct{}, 1), stopCh: make(chan struct{}), compactRequests: make(chan *compactRequest),
	}
	p.changed = sync.NewCond(&p.mu)
	return p
}

// budget returns the memory above which bodies are paged out.
func (p *Pager) budget() int64 {
	if p.cacheBytes > 0 {
		return p.cacheBytes
	}
	return CacheOfLimit(p.memory.Limit())
}

// Unwritten returns how many more bytes the in-memory bodies will need on disk than they use in memory,
// because a body that several queues share is written once for each queue. Unsaved includes them.
func (p *Pager) Unwritten() int64 { return p.extraDiskBytes.Load() }

// Tune lowers the size of chunks. It must be called before the Pager has a store.
func (p *Pager) Tune(l tuning.Limits) { p.chunkBytes = tuning.Lower(l.ChunkBytes, p.chunkBytes) }

// Close stops the Pager. Its stores keep working in memory, but can no longer read paged-out messages.
func (p *Pager) Close() {
	p.mu.Lock()
	if !p.stopped {
		p.stopped = true
		close(p.stopCh)
	}
	p.changed.Broadcast()
	p.mu.Unlock()
	p.wake()
	p.wg.Wait()

	if p.scratch != nil {
		p.removeUnusedFiles() // the reader may have released some after the writer had stopped
		p.removeScratchDir()
	}
}

// CancelWaits makes all current and future calls of WaitForPageOut return. Closing a group waits for its
// apply goroutine, which a full disk could otherwise block forever.
func (p *Pager) CancelWaits() {
	p.mu.Lock()
	p.waitsCanceled = true
	p.changed.Broadcast()
	p.mu.Unlock()
}

// Stats returns the Pager's counters.
func (p *Pager) Stats() PagerStats {
	return PagerStats{
		HotBytes: p.residentBytes.Load(), BudgetBytes: p.budget(),
		ChunksOut: p.stats.chunksOut.Load(), ChunksIn: p.stats.chunksIn.Load(),
		BytesOut: p.stats.bytesOut.Load(), BytesIn: p.stats.bytesIn.Load(),
	}
}

func (p *Pager) addStore(s *Store) {
	p.mu.Lock()
	p.stores = append(p.stores, s)
	p.mu.Unlock()
}

func (p *Pager) removeStore(s *Store) {
	p.mu.Lock()
	p.stores = slices.DeleteFunc(p.stores, func(x *Store) bool { return x == s })
	p.mu.Unlock()
}

// addMemory adjusts the memory count. It is called for every new block, under an owner's lock, and must not
// block.
func (p *Pager) addMemory(bytes int64) {
	adjustAccount(p.memory, bytes)
	if p.residentBytes.Add(bytes) > p.budget() && bytes > 0 {
		p.wake()
	}
}

func (p *Pager) wake() {
	select {
	case p.wakeWriter <- struct{}{}:
	default:
	}
}

// discardFile queues an unreferenced file for removal.
func (p *Pager) discardFile(f *file) {
	p.mu.Lock()
	p.unusedFiles = append(p.unusedFiles, f)
	p.mu.Unlock()
	p.wake()
}

// WaitForPageOut blocks while memory is well over a limit and paging out makes progress. Code that fills a
// store calls it without the owner's lock. It bounds memory when messages arrive faster than they can be
// written.
//
// While writes fail, as on a full disk, it does not block until memory exceeds Limits.MostBytes, because
// consumers must make progress and other packages block the publishers. Above that limit it waits until
// writes succeed. Otherwise a node that starts with a long queue and a full disk would repeatedly run out of
// memory. With a scratch Pager, it waits only for a limited time, and not at all while writes fail.
func (f *Folder) WaitForPageOut() {
	p := f.pager
	if p.scratch != nil {
		f.waitForScratchDisk()
		return
	}

	for f.OverLimit() {
		p.mu.Lock()
		if !p.writeFailed {
			p.wake() // after a failure the retry timer wakes the writer
		}
		for pass := p.passCount; p.passCount == pass && !p.stopped && !p.waitsCanceled && !f.waitsCanceled && !p.mayExceedBudget(); {
			p.changed.Wait()
		}
		done := p.mayExceedBudget() || p.lastPassFellShort && !p.writeFailed || p.stopped || p.waitsCanceled || f.waitsCanceled
		p.mu.Unlock()
		if done {
			return
		}
	}
}

// OverLimit reports whether memory is so far over a limit that WaitForPageOut may block. It takes no lock.
func (f *Folder) OverLimit() bool {
	if f.pager.scratch != nil {
		return f.pager.exceedsAllowance()
	}

	// A group without a backlog does not wait for those of the others. It does from its first backlog chunk on.
	waitsForBacklog := f.backlogBytes.Load() > 0 && f.pager.backlogExceeds(1.5)
	return waitsForBacklog || f.pager.residentBytes.Load() > LimitOfCache(f.pager.budget())
}

// mayExceedBudget reports whether writes are failing and memory is still within the hard limit. The caller
// holds p.mu.
func (p *Pager) mayExceedBudget() bool {
	return p.writeFailed && p.residentBytes.Load() <= max(p.maxBytes, LimitOfCache(p.budget()))
}

// writeLoop is the writer goroutine. It pages out, removes unused files and compacts sparse ones.
func (p *Pager) writeLoop() {
	retry := time.NewTimer(0)
	defer retry.Stop()
	p.scheduleCompaction()
	var pausedUntil time.Time // set after a write error
	for {
		select {
		case <-p.wakeWriter:
		case <-p.memory.Pressure(): // the limit may have been lowered
		case <-retry.C:
		case <-p.compactDue:
			p.compactFiles()
		case r := <-p.compactRequests:
			p.serveCompaction(r)
		}
		p.removeUnusedFiles()
		if time.Now().Before(pausedUntil) && !p.isStopped() {
			continue
		}
		fellShort := !p.pageOutToLimits()
		p.mu.Lock()
		p.passCount++
		p.lastPassFellShort, p.writeFailed = fellShort, fellShort && p.lastWriteFailed
		p.endScratchPassLocked()
		stopped := p.stopped
		p.changed.Broadcast()
		p.mu.Unlock()
		if stopped {
			p.removeUnusedFiles()
			return
		}
		if fellShort && p.lastWriteFailed {
			pausedUntil = time.Now().Add(retryAfter) // no later than the retry timer
		}
		if fellShort {
			retry.Reset(retryAfter)
		}
	}
}

// pageOutToLimits pages out until an eighth of each exceeded limit is free. It returns false if it cannot.
func (p *Pager) pageOutToLimits() bool {
	if p.residentBytes.Load() > p.budget() {
		p.shrinkExcerpts(p.excerptBudget())
	}

	selectVictims := (*Store).selectVictims
	if p.scratch != nil {
		selectVictims = (*Store).selectScratchVictims
	}
	if p.residentBytes.Load() > p.budget() && !p.pageOutWhile(func() bool { return p.residentBytes.Load() > p.budget()-p.budget()/8 }, selectVictims) {
		return false
	}

	// The budget has priority, so stop paging out backlog as soon as the budget is exceeded again.
	return !p.backlogExceeds(1) || p.pageOutWhile(func() bool { return p.backlogExceeds(7.0/8) && p.residentBytes.Load() <= p.budget() }, (*Store).selectBacklogVictims)
}

// victimSelector selects chunks of a store that use about bytes of memory.
type victimSelector func(s *Store, bytes int64) []victim

// pageOutWhile pages out while a condition holds. It returns false if it cannot continue.
func (p *Pager) pageOutWhile(overLimit func() bool, selectVictims victimSelector) bool {
	for overLimit() {
		if p.isStopped() || !p.pageOut(selectVictims) {
			return !overLimit()
		}
		p.mu.Lock() // let WaitForPageOut return before the loop ends
		p.passCount++
		p.lastPassFellShort, p.writeFailed = false, false
		p.changed.Broadcast()
		p.mu.Unlock()
		p.reclaimDiskSpace() // needed here, because the loop never ends while bodies arrive faster than they are written
	}
	return true
}

// reclaimDiskSpace compacts files if that is due, and removes unused ones.
func (p *Pager) reclaimDiskSpace() {
	select {
	case <-p.compactDue:
		p.compactFiles()
	case r := <-p.compactRequests:
		p.serveCompaction(r)
	default:
	}
	p.removeUnusedFiles()
}

// SetTurn sets the part of the interval, from 0 to 1, at which files are compacted. Replicas have the same sparse files,
// and should not all be busy with them at once.
func (p *Pager) SetTurn(turn float64) { p.turn.Store(math.Float64bits(turn)) }

func (p *Pager) scheduleCompaction() {
	p.compactDue = time.After(tick.UntilTurn(compactInterval, math.Float64frombits(p.turn.Load())))
}

func (p *Pager) compactFiles() {
	defer p.scheduleCompaction()
	p.retireEmptyFiles()
	if time.Since(p.lastCompactRequest) >= compactInterval {
		p.compactOneFile()
	}
}

func (p *Pager) isStopped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopped
}

// pageOut frees some memory of the largest store that can free any, and reports whether it did.
func (p *Pager) pageOut(selectVictims victimSelector) bool {
	if err := p.checkWrite(); err != nil {
		p.noteRefusedWrite(err)
		return false
	}

	for _, s := range p.storesBySize() {
		if p.pageOutStore(s, selectVictims) {
			return true
		}
	}
	return false
}

func (p *Pager) storesBySize() []*Store {
	p.mu.Lock()
	stores := slices.Clone(p.stores)
	p.mu.Unlock()
	size := make(map[*Store]int64, len(stores)) // copied, because the sizes change during the sort
	for _, s := range stores {
		size[s] = s.bytes.Load()
	}
	slices.SortFunc(stores, func(a, b *Store) int { return cmp.Compare(size[b], size[a]) })
	return stores
}

func (p *Pager) pageOutStore(s *Store, selectVictims victimSelector) bool {
	s.owner.Lock()
	before := s.bytes.Load()
	batch := selectVictims(s, pageOutBytes)
	freed := before - s.bytes.Load()
	s.owner.Unlock()
	err := p.writeBatch(s, batch)

	s.owner.Lock()
	before = s.bytes.Load()
	for i := range batch {
		s.finishPageOut(&batch[i])
	}
	freed += before - s.bytes.Load()
	s.owner.Unlock()

	p.logWriteResult(err, len(batch))
	if err != nil {
		return false
	}
	p.mu.Lock()
	p.lowerAllowanceLocked(freed)
	p.mu.Unlock()

	if p.scratch != nil {
		p.mergeSmallChunks(s, batch)
	}
	return freed > 0 || len(batch) > 0
}

// logWriteResult logs when writes start to fail, and when they resume.
func (p *Pager) logWriteResult(err error, count int) {
	switch {
	case err != nil && (!p.lastWriteFailed || p.lastRefusal != ""):
		p.log.Error("failed to page messages out to disk; they remain in memory", "err", err, "retry", retryAfter)
		p.lastWriteFailed, p.lastRefusal = true, ""
	case err == nil && count > 0 && p.lastWriteFailed:
		p.log.Info("paging messages out to disk has resumed")
		p.lastWriteFailed, p.lastRefusal = false, ""
	}
}

// writeBatch writes the extents of a batch, up to the first error.
func (p *Pager) writeBatch(s *Store, batch []victim) error {
	for i := range batch {
		v := &batch[i]
		if err := s.folder.pageWriter.write(v.queue.id, &v.view); err != nil {
			return err
		}
		p.stats.chunksOut.Add(1)
		p.stats.bytesOut.Add(uint64(v.view.size))
	}
	return nil
}

// removeUnusedFiles closes and removes the unreferenced files. It runs on the writer goroutine.
func (p *Pager) removeUnusedFiles() {
	p.mu.Lock()
	closed := p.closedFolders
	p.closedFolders = nil
	p.mu.Unlock()
	for _, f := range closed {
		f.pageWriter.retire()
	}
	p.mu.Lock()
	unused := p.unusedFiles
	p.unusedFiles = nil
	p.mu.Unlock()
	for _, f := range unused {
		p.mu.Lock()
		f.folder.files = slices.DeleteFunc(f.folder.files, func(x *file) bool { return x == f })
		p.mu.Unlock()
		if err := f.f.Close(); err != nil {
			p.log.Warn("failed to close a segment file", "file", f.name, "err", err)
		}
		if err := p.fs.Remove(f.path()); err != nil {
			p.log.Warn("failed to delete a segment file; it will be deleted at the next start", "file", f.name, "err", err)
		}
		p.countDiskBytes(-f.size.Load())
	}
}

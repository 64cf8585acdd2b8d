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
	"warren/internal/tuning"
	"warren/storage/vfs"
)

const (
	// pageOutBytes is how much is written before the stores are looked at anew.
	pageOutBytes = 4 << 20
	// retryAfter is how soon a page-out that freed too little is tried again.
	retryAfter = time.Second
	// compactInterval is how often one sparse file is looked for, and written anew.
	compactInterval = 5 * time.Second
)

// Pager keeps the bodies of a node's groups within a budget of memory. It has
// one goroutine that writes, one that reads, and no lock while it does either.
// Safe for concurrent use.
type Pager struct {
	fs         vfs.FS
	cache      int64           // see Limits
	memory     *budget.Account // may be nil
	maxBytes   int64           // that memory may come to while nothing can be written
	fileBytes  int64           // from which no more is written to a file
	chunkBytes int64           // of bodies that close a chunk
	reserveFor time.Duration   // see room.go
	epoch      time.Time
	indexOpts  Sense
	log        *slog.Logger

	residentBytes atomic.Int64 // bytes of memory of all stores
	loaded        atomic.Int64 // those of them that came back from disk
	// unwritten is by how much the extents of the chunks in memory will exceed that memory, because they share bodies.
	unwritten atomic.Int64

	kick     chan struct{} // cap 1: for the writer
	stopCh   chan struct{} // closed when stopped is set
	stats    pagerCounters
	failing  bool   // the last write was an error; the writer's
	indexBuf []byte // the reader's, for one index

	compactDue <-chan time.Time // the writer's

	backlog    atomic.Int64 // bytes of memory of the chunks that are backlog
	backlogMax atomic.Int64 // 0 if only the budget limits them

	mu            sync.Mutex
	changed       *sync.Cond // wants, passes or stopped
	stores        []*Store
	reads         []readRequest // at most one for each chunk, and one for each Scan and Fetch
	prefetches    []readRequest // at most two for each chunk: read while nothing else is to be read
	unusedFiles   []*file
	closedFolders []*Folder // of which the writer has a file open still
	passes        uint64    // of the writer
	stuck         bool      // the last one could not free enough
	writeFailed   bool      // because of an error
	stopped       bool
	waitsCanceled bool // nobody waits in Ease any more
	wg            sync.WaitGroup
}

type pagerCounters struct{ out, in, bytesOut, bytesIn atomic.Uint64 }

// PagerStats are figures of a Pager.
type PagerStats struct {
	HotBytes, BudgetBytes int64  // memory that chunks take, and may take
	ChunksOut, ChunksIn   uint64 // written, and read
	BytesOut, BytesIn     uint64
}

// Sense is what a Pager keeps at hand of messages that are paged out, in words
// of those who put them.
type Sense struct {
	// Weigh is what a body counts for, for Scan. It runs on the Pager's goroutine.
	Weigh func(body []byte) uint32
	// Flags are the bits of a message's flags that Mark tells.
	Flags uint8
}

// NewPager returns a Pager that begins to page out when the bodies of its
// stores take more than budget bytes, and that lets them take no more than most
// while it cannot: see Ease.
func NewPager(fs vfs.FS, budget, maxBytes int64, indexOpts Sense, log *slog.Logger) *Pager {
	return NewPagerWithin(fs, Limits{CacheBytes: budget, MostBytes: maxBytes}, indexOpts, log)
}

// Limits bound the memory of a Pager.
type Limits struct {
	// Account counts the memory. It may be nil if CacheBytes is set.
	Account *budget.Account
	// CacheBytes is the memory from which bodies are paged out. With 0 it follows the Account's limit.
	CacheBytes int64
	// MostBytes is what the memory may come to while nothing can be written: see Ease.
	MostBytes int64
}

// LimitOfCache returns the memory at which Ease waits, for a cache of a size.
func LimitOfCache(bytes int64) int64 { return bytes + bytes/2 }

// CacheOfLimit is the inverse of LimitOfCache.
func CacheOfLimit(bytes int64) int64 { return bytes / 3 * 2 }

// NewPagerWithin is NewPager for a Pager that counts in an account.
func NewPagerWithin(fs vfs.FS, l Limits, indexOpts Sense, log *slog.Logger) *Pager {
	p := newPager(fs, l.CacheBytes, indexOpts, log)
	p.memory, p.maxBytes, p.reserveFor = l.Account, l.MostBytes, reserveFor
	p.wg.Go(p.writeLoop) // these two end with Close
	p.wg.Go(p.readLoop)
	return p
}

// newPager is a Pager whose work somebody else does.
func newPager(fs vfs.FS, budget int64, indexOpts Sense, log *slog.Logger) *Pager {
	p := &Pager{
		fs: fs, cache: budget, epoch: time.Now(), maxBytes: math.MaxInt64, fileBytes: fileBytes, chunkBytes: chunkBytes, indexOpts: indexOpts, log: log,
		kick: make(chan struct{}, 1), stopCh: make(chan struct{}),
	}
	p.changed = sync.NewCond(&p.mu)
	return p
}

// budget returns the memory from which bodies are paged out.
func (p *Pager) budget() int64 {
	if p.cache > 0 {
		return p.cache
	}
	return CacheOfLimit(p.memory.Limit())
}

// Unwritten returns the disk space that the bodies in memory will need beyond their size there. A body that
// several queues share is written once for each.
func (p *Pager) Unwritten() int64 { return p.unwritten.Load() }

// Tune lowers the size of chunks. It must be called before the Pager has a store.
func (p *Pager) Tune(l tuning.Limits) { p.chunkBytes = tuning.Lower(l.ChunkBytes, p.chunkBytes) }

// Close stops the Pager. Stores go on in memory; what they have paged out is
// not to be had any more.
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
}

// Hurry ends all waiting in Ease, for good: the groups are about to be closed,
// which waits for who applies their entries, and a full disk may stay full.
func (p *Pager) Hurry() {
	p.mu.Lock()
	p.waitsCanceled = true
	p.changed.Broadcast()
	p.mu.Unlock()
}

// Stats returns the figures.
func (p *Pager) Stats() PagerStats {
	return PagerStats{
		HotBytes: p.residentBytes.Load(), BudgetBytes: p.budget(),
		ChunksOut: p.stats.out.Load(), ChunksIn: p.stats.in.Load(),
		BytesOut: p.stats.bytesOut.Load(), BytesIn: p.stats.bytesIn.Load(),
	}
}

func (p *Pager) add(s *Store) {
	p.mu.Lock()
	p.stores = append(p.stores, s)
	p.mu.Unlock()
}

func (p *Pager) remove(s *Store) {
	p.mu.Lock()
	p.stores = slices.DeleteFunc(p.stores, func(x *Store) bool { return x == s })
	p.mu.Unlock()
}

// account counts memory. It runs on the way of every new block of bodies, under
// a store's owner's lock, and must not wait.
func (p *Pager) account(bytes int64) {
	adjust(p.memory, bytes)
	if p.residentBytes.Add(bytes) > p.budget() && bytes > 0 {
		p.wake()
	}
}

func (p *Pager) wake() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

// discard has a file removed that nobody holds.
func (p *Pager) discard(f *file) {
	p.mu.Lock()
	p.unusedFiles = append(p.unusedFiles, f)
	p.mu.Unlock()
	p.wake()
}

// Ease waits while memory is well over a limit and paging out helps. Whoever
// fills a store calls it, without the owner's lock: it is what bounds memory
// when more comes in than the disk takes.
//
// While nothing can be written, because the disk is full, it lets go on what
// there is memory for: consumers need that, and it is not for here to keep
// publishers out. At the most that memory may come to it waits for the disk all
// the same. A node that starts with a deep queue and a full disk comes there,
// and would be killed for its memory over and over.
func (f *Folder) Ease() {
	p := f.pager
	for f.Full() {
		p.mu.Lock()
		if !p.writeFailed {
			p.wake() // else it is tried again in a while
		}
		for pass := p.passes; p.passes == pass && !p.stopped && !p.waitsCanceled && !f.waitsCanceled && !p.mayExceedBudget(); {
			p.changed.Wait()
		}
		done := p.mayExceedBudget() || p.stuck && !p.writeFailed || p.stopped || p.waitsCanceled || f.waitsCanceled
		p.mu.Unlock()
		if done {
			return
		}
	}
}

// Full reports whether memory is so far over a limit that Ease may wait. It takes no lock.
func (f *Folder) Full() bool {
	return f.pager.residentBytes.Load() > LimitOfCache(f.pager.budget()) || f.pager.backlogOver(1.5)
}

// mayExceedBudget reports whether there is memory to go on with while nothing can be
// written. Runs with mu held.
func (p *Pager) mayExceedBudget() bool {
	return p.writeFailed && p.residentBytes.Load() <= max(p.maxBytes, LimitOfCache(p.budget()))
}

// writeLoop is the writer: it pages out when it is woken, removes files, and
// writes sparse ones anew.
func (p *Pager) writeLoop() {
	retry := time.NewTimer(0)
	defer retry.Stop()
	compact := time.NewTicker(compactInterval)
	defer compact.Stop()
	p.compactDue = compact.C
	var pausedUntil time.Time // until then nothing is written, after an error
	for {
		select {
		case <-p.kick:
		case <-p.memory.Pressure(): // the limit may have been lowered
		case <-retry.C:
		case <-p.compactDue:
			p.compactFiles()
		}
		p.removeUnusedFiles()
		if time.Now().Before(pausedUntil) && !p.isStopped() {
			continue
		}
		stuck := !p.shrink()
		p.mu.Lock()
		p.passes++
		p.stuck, p.writeFailed = stuck, stuck && p.failing
		stopped := p.stopped
		p.changed.Broadcast()
		p.mu.Unlock()
		if stopped {
			p.removeUnusedFiles()
			return
		}
		if stuck && p.failing {
			pausedUntil = time.Now().Add(retryAfter) // which is over when retry comes
		}
		if stuck {
			retry.Reset(retryAfter)
		}
	}
}

// shrink pages out until an eighth of each exceeded limit is free. It returns false if that
// cannot be done now.
func (p *Pager) shrink() bool {
	if p.residentBytes.Load() > p.budget() && !p.pageOutWhile(func() bool { return p.residentBytes.Load() > p.budget()-p.budget()/8 }, (*Store).selectVictims) {
		return false
	}
	// The budget comes first, so the loop for the backlog ends when the budget is exceeded again.
	return !p.backlogOver(1) || p.pageOutWhile(func() bool { return p.backlogOver(7.0/8) && p.residentBytes.Load() <= p.budget() }, (*Store).selectBacklogVictims)
}

// selector chooses chunks of a store that take about so many bytes of memory.
type selector func(s *Store, bytes int64) []victim

// pageOutWhile pages out while a condition holds. It returns false if it cannot continue.
func (p *Pager) pageOutWhile(over func() bool, victims selector) bool {
	for over() {
		if p.isStopped() || !p.pageOut(victims) {
			return !over()
		}
		p.mu.Lock() // who waits in Ease need not wait for all of it
		p.passes++
		p.stuck, p.writeFailed = false, false
		p.changed.Broadcast()
		p.mu.Unlock()
		p.reclaimDiskSpace() // this loop does not end while bodies arrive faster than the disk takes them
	}
	return true
}

// reclaimDiskSpace does the writer's other work that is due.
func (p *Pager) reclaimDiskSpace() {
	select {
	case <-p.compactDue:
		p.compactFiles()
	default:
	}
	p.removeUnusedFiles()
}

// compactFiles gives up the files that are empty, and one that is sparse.
func (p *Pager) compactFiles() {
	p.retireEmptyFiles()
	p.compactOne()
}

func (p *Pager) isStopped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopped
}

// pageOut frees some memory of the store that has most of what can be freed.
func (p *Pager) pageOut(victims selector) bool {
	for _, s := range p.storesBySize() {
		if p.pageOutStore(s, victims) {
			return true
		}
	}
	return false
}

// storesBySize lists the stores, those with most in memory first.
func (p *Pager) storesBySize() []*Store {
	p.mu.Lock()
	stores := slices.Clone(p.stores)
	p.mu.Unlock()
	size := make(map[*Store]int64, len(stores)) // they change while they are sorted
	for _, s := range stores {
		size[s] = s.bytes.Load()
	}
	slices.SortFunc(stores, func(a, b *Store) int { return cmp.Compare(size[b], size[a]) })
	return stores
}

func (p *Pager) pageOutStore(s *Store, victims selector) bool {
	s.owner.Lock()
	before := s.bytes.Load()
	batch := victims(s, pageOutBytes)
	freed := before - s.bytes.Load()
	s.owner.Unlock()
	err := p.writeAll(s, batch)
	s.owner.Lock()
	for i := range batch {
		s.finishPageOut(&batch[i])
	}
	s.owner.Unlock()
	p.logWriteResult(err, len(batch))
	return err == nil && (freed > 0 || len(batch) > 0)
}

// logWriteResult logs when writing begins to fail, and when it goes on.
func (p *Pager) logWriteResult(err error, count int) {
	switch {
	case err != nil && !p.failing:
		p.log.Error("failed to page messages out to disk; they remain in memory", "err", err, "retry", retryAfter)
		p.failing = true
	case err == nil && count > 0 && p.failing:
		p.log.Info("paging messages out to disk has resumed")
		p.failing = false
	}
}

// writeAll writes the extents of a batch, up to the first error.
func (p *Pager) writeAll(s *Store, batch []victim) error {
	for i := range batch {
		v := &batch[i]
		if err := s.folder.pageWriter.write(v.queue.id, &v.view); err != nil {
			return err
		}
		p.stats.out.Add(1)
		p.stats.bytesOut.Add(uint64(v.view.size))
	}
	return nil
}

// removeUnusedFiles closes and removes the files that nobody holds. Runs on the writer.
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
	}
}

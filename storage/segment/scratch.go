package segment

import (
	"cmp"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"warren/storage/vfs"
)

// A scratch Pager serves queues that end with the process. No snapshot links its files, so they are never synced,
// and no space is kept free for the bodies in memory. The disk only relieves the memory: if it is full, broken or
// hung, the bodies stay in memory and their queues go on.

const (
	// scratchWaitMax is how long one call of WaitForPageOut waits for the disk.
	scratchWaitMax = time.Second
	// noWait is the allowance while the disk cannot be used.
	noWait = math.MaxInt64 / 2
	// sharingMax is how many times its memory a chunk may write, and still be paged out before others.
	sharingMax = 4
)

// Scratch describes the disk of a scratch Pager.
type Scratch struct {
	// Dir is the directory of the files. It is created on demand, and deleted when the Pager starts and stops.
	Dir string
	// CheckWrite, if set, returns why a few more megabytes must not be written, or nil. It is called without any lock.
	CheckWrite func() error
}

// scratch is the state that only a scratch Pager has.
type scratch struct {
	Scratch
	// allowance is the memory beyond the usual limit up to which WaitForPageOut does not wait.
	allowance atomic.Int64
	diskBytes atomic.Int64 // see Pager.ScratchBytes
}

// NewScratchPager returns a Pager for queues that end with the process. Its stores must not be saved, and report
// unreadable messages as a *LostError. Limits.MostBytes does not apply.
func NewScratchPager(fs vfs.FS, disk Scratch, l Limits, indexOpts IndexOptions, log *slog.Logger) *Pager {
	p := newPager(fs, l.CacheBytes, indexOpts, log)
	p.scratch = &scratch{Scratch: disk}
	p.removeScratchDir()
	p.start(l)
	return p
}

// ScratchFolder returns a new Folder of a scratch Pager. It does not touch the disk.
func (p *Pager) ScratchFolder() *Folder { return p.newFolder(p.scratch.Dir) }

// ScratchBytes returns the size of the files of a scratch Pager.
func (p *Pager) ScratchBytes() int64 { return p.scratch.diskBytes.Load() }

func (p *Pager) removeScratchDir() {
	err := p.fs.Remove(p.scratch.Dir)
	if err != nil {
		p.log.Warn("failed to delete the files of transient queues", "dir", p.scratch.Dir, "err", err)
	}
}

// checkWrite returns why the Pager must not write another batch, or nil.
func (p *Pager) checkWrite() error {
	if p.scratch == nil || p.scratch.CheckWrite == nil {
		return nil
	}
	return p.scratch.CheckWrite()
}

// noteRefusedWrite treats a refusal by checkWrite like a failed write, but does not log it as an error.
func (p *Pager) noteRefusedWrite(reason error) {
	if p.lastRefusal != reason.Error() {
		p.log.Info("messages are not paged out to disk; they remain in memory", "reason", reason)
	}
	p.lastWriteFailed, p.lastRefusal = true, reason.Error()
}

// countDiskBytes records that a file has grown or was deleted.
func (p *Pager) countDiskBytes(bytes int64) {
	if p.scratch != nil {
		p.scratch.diskBytes.Add(bytes)
	}
}

// exceedsAllowance is OverLimit for a scratch Pager.
func (p *Pager) exceedsAllowance() bool {
	return p.residentBytes.Load()-p.scratch.allowance.Load() > LimitOfCache(p.budget())
}

// waitForScratchDisk is WaitForPageOut for a scratch Pager. All queues of the folder wait with the caller, also those
// that need no disk. A wait that times out therefore doubles the memory above the budget that is allowed. A hung disk
// then causes a few pauses, and none unless a backlog grows.
func (f *Folder) waitForScratchDisk() {
	p := f.pager
	if !p.exceedsAllowance() {
		return
	}

	timedOut := false
	timer := time.AfterFunc(scratchWaitMax, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		timedOut = true
		p.changed.Broadcast()
	})
	defer timer.Stop()

	p.mu.Lock()
	defer p.mu.Unlock()
	p.wake()
	for firstPass := p.passCount; p.exceedsAllowance(); p.changed.Wait() {
		isCanceled := p.stopped || p.waitsCanceled || f.waitsCanceled
		nothingToFree := p.passCount != firstPass && p.lastPassFellShort
		if isCanceled || nothingToFree {
			return
		}
		if timedOut {
			resident, budget := p.residentBytes.Load(), p.budget()
			p.scratch.allowance.Store(max(0, 2*resident-budget-LimitOfCache(budget)))
			return
		}
	}
}

// lowerAllowanceLocked follows a page-out. Half of the memory that it has freed lowers the allowance, so memory returns
// to its limit even while publishers are faster than the disk.
func (p *Pager) lowerAllowanceLocked(freedBytes int64) {
	if p.scratch == nil {
		return
	}
	excess := p.residentBytes.Load() - p.budget()
	p.scratch.allowance.Store(max(0, min(p.scratch.allowance.Load()-freedBytes/2, excess)))
}

// endScratchPassLocked follows a pass of the writer goroutine. Nobody waits for a disk that cannot be used.
func (p *Pager) endScratchPassLocked() {
	if p.scratch != nil && p.writeFailed {
		p.scratch.allowance.Store(noWait)
	} else {
		p.lowerAllowanceLocked(0)
	}
}

// scratchVictims are the kinds of chunk that a scratch store pages out, in order. Queues whose consumers keep up come
// late, so that they need no disk. So do bodies that many queues share, because each queue writes its own copy.
var scratchVictims = []func(*resident) bool{
	func(mem *resident) bool { return mem.queue.lags() && !mem.isNeededSoon() && !mem.isWidelyShared() },
	func(mem *resident) bool { return !mem.isNeededSoon() && !mem.isWidelyShared() },
	func(mem *resident) bool { return mem.queue.lags() && !mem.loadedFromDisk && !mem.isWidelyShared() },
	func(mem *resident) bool { return !mem.isNeededSoon() },
	func(*resident) bool { return true },
}

// selectScratchVictims is selectVictims for a scratch store. It fills the batch from later kinds if the earlier ones
// have too little. Otherwise those would be paged out in ever smaller chunks, each of which leaves a record in memory.
func (s *Store) selectScratchVictims(bytes int64) (batch []victim) {
	if s.closed {
		return nil
	}

	p := s.folder.pager
	bytes = min(bytes, cmp.Or(p.budget()/8, 1))
	for _, isVictim := range scratchVictims {
		for mem := s.ring.root.next; mem != &s.ring.root && bytes > 0; {
			next := mem.next
			if !mem.chunk.writing && !s.isReserved(mem) && isVictim(mem) {
				bytes -= mem.pageOutCost()
				batch = s.evictOrBatch(mem, batch)
			}
			mem = next
		}
	}
	return batch
}

// lags reports whether the queue has messages that wait for a reader.
func (q *queue) lags() bool { return q.lastReadSeq != q.lastSeq || q.pagedOutChunks > 0 }

func (mem *resident) isNeededSoon() bool { return mem.queue.needsSoon(mem.chunk) }

func (mem *resident) isWidelyShared() bool {
	return mem.chunk.file == nil && mem.chunk.usage.bytes > sharingMax*mem.memory()
}

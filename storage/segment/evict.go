package segment

import "time"

// Chunks read from disk count against the budget. Before a read, the reader goroutine frees memory by
// evicting chunks that were loaded earlier. It never waits for the writer goroutine. A fixed fraction of the
// budget is always available for reads, and one chunk may always be loaded, so every requested message is
// eventually read.
//
// The caller that requested a message may be unable to take it as soon as the chunk is loaded. The chunk is
// therefore reserved, which protects it from eviction until it is read. A reservation expires, because the
// caller may no longer need the message and all other reads wait meanwhile. Its duration doubles whenever a
// queue's reserved chunk is evicted unread.

const (
	// Loaded chunks may use 1/readBudgetDivisor of the budget even if other chunks have used up the budget.
	readBudgetDivisor = 4
	// An eviction frees 1/evictBudgetDivisor of the budget, to avoid scanning the stores for every chunk.
	evictBudgetDivisor = 16
	// evictRetryInterval is the retry interval while the evictable chunks are being written or are reserved.
	evictRetryInterval = 10 * time.Millisecond
	// initialReservation is the initial duration of a reservation. It doubles up to missedReservationsMax times.
	initialReservation    = 25 * time.Millisecond
	missedReservationsMax = 6
)

// freeMemoryForRead evicts chunks if necessary, and reports whether the next read fits in memory. It runs on
// the reader goroutine.
func (p *Pager) freeMemoryForRead() bool {
	p.mu.Lock()
	var req readRequest
	if len(p.reads) > 0 {
		req = p.reads[0]
	}
	p.mu.Unlock()
	if req.chunk == nil || req.scan != nil || req.onRead != nil { // scans and fetches cache nothing, and prefetches never evict
		return true
	}
	if req.part != nil {
		return p.freeMemoryForExcerpt(req.part.memory)
	}
	bytes := req.memory()
	if p.canLoad(bytes) {
		return true
	}
	p.evict(max(bytes, p.budget()/evictBudgetDivisor), true)
	if !p.canLoad(bytes) {
		p.evict(bytes, false)
	}
	return p.canLoad(bytes)
}

// canLoad reports whether a chunk of the given size may be loaded.
func (p *Pager) canLoad(bytes int64) bool {
	loaded := p.loadedBytes.Load()
	return loaded == 0 || p.residentBytes.Load()+bytes <= p.budget() || loaded+bytes <= p.budget()/readBudgetDivisor
}

func (p *Pager) sleepBeforeRetry() {
	select {
	case <-time.After(evictRetryInterval):
	case <-p.stopCh:
	}
}

// evict evicts up to about bytes of loaded chunks. skipNeeded protects those that readers need soon.
func (p *Pager) evict(bytes int64, skipNeeded bool) {
	for _, s := range p.storesBySize() {
		if bytes <= 0 {
			return
		}
		s.owner.Lock()
		bytes -= s.evict(bytes, skipNeeded)
		s.owner.Unlock()
	}
}

func (s *Store) evict(bytes int64, skipNeeded bool) (freed int64) {
	if s.closed {
		return 0
	}
	for mem := s.ring.root.next; mem != &s.ring.root && freed < bytes; {
		next := mem.next
		c := mem.chunk
		if mem.loadedFromDisk && !c.writing && !s.isReserved(mem) && !(skipNeeded && mem.queue.needsSoon(c)) {
			freed += mem.bytes
			s.evictChunk(mem.queue, c)
		}
		mem = next
	}
	return freed
}

// isReserved reports whether a chunk stays in memory for the reader that waited for it.
func (s *Store) isReserved(mem *resident) bool {
	return mem.reservedUntil != 0 && s.folder.pager.now() < mem.reservedUntil
}

// now returns the time since the Pager was created.
func (p *Pager) now() time.Duration { return time.Since(p.epoch) }

// stillNeeded reports whether the chunk should still be read. It cancels a prefetch that does not fit in the
// budget; the chunk can be requested again.
func (req *readRequest) stillNeeded() bool {
	s, c := req.store, req.chunk
	s.owner.Lock()
	defer s.owner.Unlock()
	if s.closed || c.released || c.mem != nil {
		return false
	}
	if !req.prefetch {
		return true
	}
	if c.loadState != loadAhead {
		return false // superseded by a request with higher priority
	}
	if p := s.folder.pager; p.residentBytes.Load()+req.memory() > p.budget() {
		c.loadState = loadNone
		return false
	}
	return true
}

// memory returns the memory that the chunk will use once loaded.
func (req *readRequest) memory() int64 { return int64(req.view.size) + int64(req.view.slots)*recBytes }

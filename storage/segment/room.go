package segment

import "time"

// What is read from disk counts against the budget like all else. Before it
// reads, the reader sees to it that there is room: it lets chunks go that are
// on disk as well. What only the writer can make room for it does not wait
// for: a share of the budget is the reader's, and one chunk may always come,
// so that whoever waits for a message gets it, whatever the rest is full of.
//
// A requester may be unable to take its message when the chunk arrives. The chunk
// is therefore reserved until it is read, but only for a time: the requester may
// not need it any more, and all other reads wait meanwhile. The time doubles
// whenever a queue has come too late.

const (
	// readShare of the budget may be taken by what has come back, even if the
	// rest is full.
	readShare = 4
	// evictShare of the budget is made free at once, so that stores are not
	// looked through for every chunk.
	evictShare = 16
	// evictRetry is how soon the reader looks again for room, while the chunks
	// that it would evict are being written or reserved.
	evictRetry = 10 * time.Millisecond
	// reserveFor is how long a chunk is reserved at first, and missedMax how often that doubles.
	reserveFor = 25 * time.Millisecond
	missedMax  = 6
)

// freeMemoryForRead reports whether there is room for what is to be read next, after it
// has made some if that can be done. Runs on the reader.
func (p *Pager) freeMemoryForRead() bool {
	p.mu.Lock()
	var req readRequest
	if len(p.reads) > 0 {
		req = p.reads[0]
	}
	p.mu.Unlock()
	if req.chunk == nil || req.scan != nil || req.onRead != nil { // these take no room, and what is read ahead gets none made
		return true
	}
	bytes := req.memory()
	if p.canLoad(bytes) {
		return true
	}
	p.evict(max(bytes, p.budget()/evictShare), true)
	if !p.canLoad(bytes) {
		p.evict(bytes, false)
	}
	return p.canLoad(bytes)
}

// canLoad reports whether a chunk of so many bytes may come.
func (p *Pager) canLoad(bytes int64) bool {
	loaded := p.loaded.Load()
	return loaded == 0 || p.residentBytes.Load()+bytes <= p.budget() || loaded+bytes <= p.budget()/readShare
}

// sleepBeforeRetry waits a moment.
func (p *Pager) sleepBeforeRetry() {
	select {
	case <-time.After(evictRetry):
	case <-p.stopCh:
	}
}

// evict takes chunks out of memory that have come back from disk, bytes of
// them if it can; with sparing none that a reader is at, or comes to next.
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

// evict is Pager.evict for one store.
func (s *Store) evict(bytes int64, skipNeeded bool) (freed int64) {
	if s.closed {
		return 0
	}
	for h := s.ring.root.next; h != &s.ring.root && freed < bytes; {
		next := h.next
		c := h.chunk
		if h.loaded && !c.writing && !s.isReserved(h) && !(skipNeeded && h.queue.needsSoon(c)) {
			freed += h.bytes
			s.evictChunk(h.queue, c)
		}
		h = next
	}
	return freed
}

// isReserved reports whether a chunk stays in memory for the reader that waited for it.
func (s *Store) isReserved(h *resident) bool {
	return h.reservedUntil != 0 && s.folder.pager.now() < h.reservedUntil
}

// now reads the Pager's clock.
func (p *Pager) now() time.Duration { return time.Since(p.epoch) }

// stillNeeded reports whether a chunk is to be read still. One that is to be read
// ahead is not if there is no room: somebody may ask for it later.
func (req *readRequest) stillNeeded() bool {
	s, c := req.store, req.chunk
	s.owner.Lock()
	defer s.owner.Unlock()
	if s.closed || c.released || c.mem != nil {
		return false
	}
	if !req.ahead {
		return true
	}
	if c.loadState != loadAhead {
		return false // it has been asked for meanwhile
	}
	if p := s.folder.pager; p.residentBytes.Load()+req.memory() > p.budget() {
		c.loadState = loadNone
		return false
	}
	return true
}

// memory is what a chunk takes when it is here.
func (req *readRequest) memory() int64 { return int64(req.view.size) + int64(req.view.slots)*recBytes }

package segment

import "maps"

const (
	// A read prefetches up to prefetchChunks following chunks, if each is at most prefetchBytesMax.
	prefetchChunks   = 2
	prefetchBytesMax = 2 * chunkBytes
)

// readRequest asks the reader goroutine for a whole chunk, for its index if scan is set, for one message
// if onRead is set, or for an excerpt if part is set.
type readRequest struct {
	store    *Store
	queue    *queue
	chunk    *chunk
	view     chunkView // holds a reference to the file
	scan     *scan
	prefetch bool
	seq      uint64
	onRead   func(Record)
	part     *excerptRead
}

// Paged reports whether any message of queue q is only on disk.
func (s *Store) Paged(q uint64) bool {
	if s.pagedOutChunks == 0 {
		return false
	}
	qu := s.queue(q)
	return qu != nil && qu.pagedOutChunks > 0
}

// ResidentOrPrefetch reports whether message seq of queue q is in memory or does not exist. Otherwise it
// requests the message, and Owner.Arrived is called when it is loaded. It also prefetches the following
// chunks.
func (s *Store) ResidentOrPrefetch(q, seq uint64) bool {
	if !s.Paged(q) {
		return true
	}
	qu := s.queue(q)
	i := qu.search(seq)
	if i == len(qu.chunks) || !qu.chunks[i].isLive(seq) {
		return true
	}
	inMemory := qu.chunks[i].mem != nil
	s.requestChunk(qu, qu.chunks[i], loadAwaited)
	if qu.lastFoundIndex != i || !qu.hasReader {
		qu.lastFoundIndex, qu.hasReader = i, true
	}
	if s.folder.pager.residentBytes.Load() > s.folder.pager.budget() {
		return inMemory // no memory for prefetching
	}
	for _, c := range qu.chunks[i+1 : min(i+1+prefetchChunks, len(qu.chunks))] {
		if c.size <= prefetchBytesMax {
			s.requestChunk(qu, c, loadAhead)
		}
	}
	return inMemory
}

// CancelReservation tells the store that the caller of ResidentOrPrefetch will not read message seq of queue q,
// so that its chunk does not keep other chunks from being loaded. Owner.Arrived is still called.
func (s *Store) CancelReservation(q, seq uint64) {
	qu := s.queue(q)
	if qu == nil {
		return
	}
	switch i := qu.search(seq); {
	case i == len(qu.chunks):
	case qu.chunks[i].mem != nil:
		qu.chunks[i].mem.reservedUntil = 0
	case qu.chunks[i].loadState == loadAwaited:
		qu.chunks[i].loadState = loadRequested
	}
}

// Expiry returns the expiry time of message seq of queue q. If the time is only on disk, Expiry requests the
// chunk and returns false. Once loaded, the time is remembered even after the chunk is evicted. A caller can
// therefore collect the times of several messages whose chunks do not fit in memory together.
func (s *Store) Expiry(q, seq uint64) (ms int64, known bool) {
	qu := s.queue(q)
	if qu == nil {
		return 0, true
	}
	i := qu.search(seq)
	if i == len(qu.chunks) || !qu.chunks[i].isLive(seq) {
		return 0, true
	}
	c := qu.chunks[i]
	switch {
	case c.mem != nil:
		return c.mem.recs[seq-c.first].expiryMs, true
	case !c.hasExpiry:
		return 0, true
	case c.headExpiryMs != expiryUnknown && seq == c.first+uint64(c.deadPrefix):
		return c.headExpiryMs, true
	}
	slot := uint16(seq - c.first)
	if ms, ok := c.expiries[slot]; ok && ms != expiryUnknown {
		return ms, true
	}
	r, inExcerpt := s.excerpts[c].message(seq)
	if inExcerpt {
		return r.ExpiryMs, true
	}
	c.requestExpiry(slot)
	if qu.scattered != nil && c.storedCount > 1 {
		s.requestExcerpt(qu, c, seq, loadRequested)
	} else {
		s.requestChunk(qu, c, loadRequested)
	}
	return 0, false
}

// requestExpiry makes installLoadedChunk and installExcerpt record the expiry of a slot.
func (c *chunk) requestExpiry(slot uint16) {
	if c.expiries == nil {
		c.expiries = map[uint16]int64{}
	}
	maps.DeleteFunc(c.expiries, func(old uint16, _ int64) bool { return c.isDead(int(old)) })
	c.expiries[slot] = expiryUnknown
}

// requestChunk queues a read of a paged-out chunk. A pending prefetch is queued again with higher priority.
func (s *Store) requestChunk(qu *queue, c *chunk, state loadState) {
	if c.mem != nil || c.loadState >= state || s.closed {
		return
	}
	queued := c.loadState == loadRequested
	if c.loadState = state; !queued {
		s.folder.pager.enqueueRead(readRequest{store: s, queue: qu, chunk: c, view: c.capture(), prefetch: state == loadAhead})
	}
}

func (p *Pager) enqueueRead(req readRequest) {
	p.mu.Lock()
	stopped := p.stopped
	if !stopped {
		if req.prefetch {
			p.prefetches = append(p.prefetches, req)
		} else {
			p.reads = append(p.reads, req)
		}
		p.changed.Broadcast()
	}
	p.mu.Unlock()
	if stopped {
		req.view.releaseExtent()
	}
}

// readLoop is the reader goroutine.
func (p *Pager) readLoop() {
	for {
		p.mu.Lock()
		for len(p.reads) == 0 && len(p.prefetches) == 0 && !p.stopped {
			p.changed.Wait()
		}
		stopped := p.stopped
		p.mu.Unlock()
		if stopped {
			p.dropReads()
			return
		}
		if p.freeMemoryForRead() {
			p.readNext()
		} else {
			p.sleepBeforeRetry()
		}
	}
}

// readNext serves the oldest request, or else a prefetch. It returns false if there is neither.
func (p *Pager) readNext() bool {
	req, ok := p.dequeueRead()
	switch {
	case !ok:
		return false
	case req.scan != nil:
		p.serveScan(&req)
	case req.onRead != nil:
		p.serveFetch(&req)
	case req.part != nil:
		p.serveExcerpt(&req)
	case req.stillNeeded():
		p.readChunk(&req)
	}
	req.view.releaseExtent()
	return true
}

func (p *Pager) dequeueRead() (req readRequest, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	requests := &p.reads
	if len(*requests) == 0 {
		requests = &p.prefetches
	}
	if len(*requests) == 0 {
		return req, false
	}
	req = (*requests)[0]
	(*requests)[0] = readRequest{}
	*requests = (*requests)[1:]
	return req, true
}

func (p *Pager) dropReads() {
	p.mu.Lock()
	reads := append(p.reads, p.prefetches...)
	p.reads, p.prefetches = nil, nil
	p.mu.Unlock()
	for i := range reads {
		reads[i].view.releaseExtent()
	}
}

func (p *Pager) readChunk(req *readRequest) {
	l, err := req.view.loadInto(req.store.freeBlocks.getForExtent(req.view.size), req.queue.id)
	err = req.view.explain(req.queue.id, err)
	p.stats.chunksIn.Add(1)
	p.stats.bytesIn.Add(uint64(req.view.size))
	s, c := req.store, req.chunk
	s.owner.Lock()
	defer s.owner.Unlock()
	switch {
	case s.closed || c.released || c.mem != nil || c.loadState == loadFailed:
	case err != nil:
		s.failChunkRead(req.queue, c, err)
	case c.loadState < loadRequested:
		// The chunk was only prefetched, so do not call Arrived. A woken reader would request its own chunk
		// again if that was evicted, and prefetch the following ones. Two stalled readers could then evict
		// each other's chunks forever.
		s.installLoadedChunk(req.queue, c, l)
	default:
		s.installLoadedChunk(req.queue, c, l)
		s.owner.Arrived(req.queue.id)
	}
}

// installLoadedChunk makes a loaded chunk resident.
func (s *Store) installLoadedChunk(qu *queue, c *chunk, l loadedExtent) {
	mem := &resident{recs: l.recs, blocks: l.blocks, currentBlock: -1, ownedBlocks: 1, loadedFromDisk: true}
	if p := s.folder.pager; c.loadState == loadAwaited {
		mem.reservedUntil = p.now() + p.initialReservation<<qu.missedReservations
	}
	c.loadState = loadNone
	for slot := range c.expiries {
		c.expiries[slot] = mem.recs[slot].expiryMs
	}
	s.releaseExcerpt(c)
	s.attachResident(qu, c, mem)
	s.countChunkMemory(mem, l.bytes)
	c.sealed = true
	qu.pagedOutChunks--
	s.pagedOutChunks--
	keptBefore, live := c.keptTotal(), usage{}
	for slot := int(c.deadPrefix); slot < int(c.slots); slot++ {
		if !c.isDead(slot) {
			live.add(usage{int64(mem.recs[slot].bytes), int64(mem.recs[slot].weight)})
		}
	}
	s.total.sub(c.usage) // replace the estimate
	s.total.add(live)
	qu.usage.sub(c.usage)
	qu.usage.add(live)
	c.usage = live
	c.remeasureKept()
	s.recountKept(qu, c, keptBefore)
}

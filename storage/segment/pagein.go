package segment

import "maps"

const (
	// aheadChunks are read before a reader comes to them, if they are not
	// bigger than aheadBytes.
	aheadChunks = 2
	aheadBytes  = 2 * chunkBytes
)

// readRequest is something for the reader to read: a chunk, with scan the index of
// one, or with got one message of it.
type readRequest struct {
	store  *Store
	queue  *queue
	chunk  *chunk
	view   chunkView // holds the file
	scan   *scan
	ahead  bool
	seq    uint64
	onRead func(Record)
}

// Paged reports whether any message of queue q is on disk only.
func (s *Store) Paged(q uint64) bool {
	if s.paged == 0 {
		return false
	}
	qu := s.queue(q)
	return qu != nil && qu.paged > 0
}

// Here reports whether message seq of queue q can be read at once, or is not
// there at all. If it is on disk, it is asked for, and so are those after it:
// the owner hears when it has arrived.
func (s *Store) Here(q, seq uint64) bool {
	if !s.Paged(q) {
		return true
	}
	qu := s.queue(q)
	at := qu.search(seq)
	if at == len(qu.chunks) || !qu.chunks[at].alive(seq) {
		return true
	}
	inMemory := qu.chunks[at].mem != nil
	s.requestChunk(qu, qu.chunks[at], loadAwaited)
	if qu.hint != at || !qu.reading {
		qu.hint, qu.reading = at, true
	}
	if s.folder.pager.residentBytes.Load() > s.folder.pager.budget() {
		return inMemory // no room to read ahead
	}
	for _, c := range qu.chunks[at+1 : min(at+1+aheadChunks, len(qu.chunks))] {
		if c.size <= aheadBytes {
			s.requestChunk(qu, c, loadAhead)
		}
	}
	return inMemory
}

// Expiry returns the expiry of message seq of queue q. If that is not known,
// because it is on disk, it is asked for like Here does. From then on it is known
// wherever the message is: a caller that needs the expiry of several messages
// gets them all, even if their chunks do not fit into memory together.
func (s *Store) Expiry(q, seq uint64) (ms int64, known bool) {
	qu := s.queue(q)
	if qu == nil {
		return 0, true
	}
	at := qu.search(seq)
	if at == len(qu.chunks) || !qu.chunks[at].alive(seq) {
		return 0, true
	}
	c := qu.chunks[at]
	switch {
	case c.mem != nil:
		return c.mem.recs[seq-c.first].expiryMs, true
	case !c.expires:
		return 0, true
	case c.headMs != headUnknown && seq == c.first+uint64(c.prefix):
		return c.headMs, true
	}
	slot := uint16(seq - c.first)
	if ms, ok := c.expiries[slot]; ok && ms != headUnknown {
		return ms, true
	}
	c.requestExpiry(slot)
	s.requestChunk(qu, c, loadRequested)
	return 0, false
}

// requestExpiry makes install record the expiry of a slot.
func (c *chunk) requestExpiry(slot uint16) {
	if c.expiries == nil {
		c.expiries = map[uint16]int64{}
	}
	maps.DeleteFunc(c.expiries, func(old uint16, _ int64) bool { return c.isDead(int(old)) })
	c.expiries[slot] = headUnknown
}

// requestChunk has a chunk read that is paged out. One that is to be read ahead, and is
// asked for now, comes with the others that are.
func (s *Store) requestChunk(qu *queue, c *chunk, state loadState) {
	if c.mem != nil || c.loadState >= state || s.closed {
		return
	}
	queued := c.loadState == loadRequested
	if c.loadState = state; !queued {
		s.folder.pager.enqueueRead(readRequest{store: s, queue: qu, chunk: c, view: c.capture(), ahead: state == loadAhead})
	}
}

func (p *Pager) enqueueRead(req readRequest) {
	p.mu.Lock()
	stopped := p.stopped
	if !stopped {
		if req.ahead {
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

// readLoop is the reader.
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

// readNext reads what was asked for first, or else what is to be read ahead;
// false if there is nothing.
func (p *Pager) readNext() bool {
	req, ok := p.dequeueRead()
	switch {
	case !ok:
		return false
	case req.scan != nil:
		p.serveScan(&req)
	case req.onRead != nil:
		p.serveFetch(&req)
	case req.stillNeeded():
		p.readChunk(&req)
	}
	req.view.releaseExtent()
	return true
}

func (p *Pager) dequeueRead() (req readRequest, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	from := &p.reads
	if len(*from) == 0 {
		from = &p.prefetches
	}
	if len(*from) == 0 {
		return req, false
	}
	req = (*from)[0]
	(*from)[0] = readRequest{}
	*from = (*from)[1:]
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
	l, err := req.view.load(req.queue.id)
	p.stats.in.Add(1)
	p.stats.bytesIn.Add(uint64(req.view.size))
	s, c := req.store, req.chunk
	s.owner.Lock()
	defer s.owner.Unlock()
	switch {
	case s.closed || c.released || c.mem != nil || c.loadState == loadFailed:
	case err != nil:
		c.loadState = loadFailed // nobody asks for it again
		s.owner.Damaged(err)
	case c.loadState < loadRequested:
		// No reader waits for it. One that was woken would request its own chunk again if that has been
		// evicted, and the next ones with it, so two stalled readers could evict each other without end.
		s.install(req.queue, c, l)
	default:
		s.install(req.queue, c, l)
		s.owner.Arrived(req.queue.id)
	}
}

// install puts a chunk back in memory.
func (s *Store) install(qu *queue, c *chunk, l loadedExtent) {
	h := &resident{recs: l.recs, blocks: l.blocks, current: -1, loaded: true}
	if p := s.folder.pager; c.loadState == loadAwaited {
		h.reservedUntil = p.now() + p.reserveFor<<qu.missed
	}
	c.loadState = loadNone
	for slot := range c.expiries {
		c.expiries[slot] = h.recs[slot].expiryMs
	}
	s.attachResident(qu, c, h)
	s.account(h, l.bytes)
	s.folder.pager.loaded.Add(l.bytes)
	c.shared, c.sealed = true, true
	qu.paged--
	s.paged--
	live := usage{}
	for slot := int(c.prefix); slot < int(c.slots); slot++ {
		if !c.isDead(slot) {
			live.add(usage{int64(h.recs[slot].bytes), int64(h.recs[slot].weight)})
		}
	}
	s.total.sub(c.usage) // exact again
	s.total.add(live)
	qu.usage.sub(c.usage)
	qu.usage.add(live)
	c.usage = live
}

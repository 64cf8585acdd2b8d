package segment

const (
	// A read for an excerpt includes at most this much after the requested message.
	readAheadMessages = 63
	readAheadBytes    = 128 << 10
	// It also takes only a fraction of the free memory. A reader takes messages at many positions, but examines
	// them at only one.
	takeAheadDivisor    = 32
	examineAheadDivisor = 4
)

// excerptRead is a request for consecutive live messages of a chunk.
type excerptRead struct {
	excerpt             *excerpt
	index               *sparseIndex // nil if it must be read first
	firstSlot, lastSlot int
	aheadBytes          int64 // limits the bodies after the first
	memory              int64 // an estimate of what the read adds
}

// requestExcerpt queues a read of message seq. If a read of the chunk's excerpt is pending, the caller repeats
// its request when that one has arrived.
func (s *Store) requestExcerpt(qu *queue, c *chunk, seq uint64, state loadState) {
	if s.closed || c.loadState == loadFailed {
		return
	}
	p, x := s.folder.pager, s.ensureExcerpt(qu, c)
	pending := x.loadState != loadNone
	x.loadState = max(x.loadState, state)
	if !pending {
		read := x.planRead(int(seq-c.first), p.readAheadLimit(qu.scattered.examining))
		p.enqueueRead(readRequest{store: s, queue: qu, chunk: c, view: c.capture(), part: read})
	}
}

// readAheadLimit returns how many bytes a read may add to the requested message. It leaves room for requested
// messages, because a message that they evicted would be read again.
func (p *Pager) readAheadLimit(examining bool) int64 {
	free := p.excerptBudget() - p.excerptBytes.Load()
	bytes := (free - p.excerptBudget()/4) / takeAheadDivisor
	if examining {
		bytes = free / examineAheadDivisor
	}
	return max(0, min(bytes, readAheadBytes))
}

func (x *excerpt) planRead(slot int, aheadBytes int64) *excerptRead {
	c := x.chunk
	average := int64(c.size)/int64(max(1, c.storedCount)) + excerptEntryBytes
	read := &excerptRead{excerpt: x, firstSlot: slot, lastSlot: slot, aheadBytes: aheadBytes, memory: average}
	for range min(readAheadMessages, aheadBytes/average) {
		next := read.lastSlot + 1
		_, inMemory := x.message(c.first + uint64(next))
		if inMemory || !c.isLive(c.first+uint64(next)) || x.taken.has(next) {
			break
		}
		read.lastSlot = next
		read.memory += average
	}
	if x.index != nil && x.index.file == c.file && x.index.extentAt == c.extentAt { // compaction moves extents
		read.index = x.index
	} else {
		read.memory += excerptBaseBytes + int64(markCount(int(c.slots)))*indexMarkBytes
	}
	return read
}

// freeMemoryForExcerpt does the work of freeMemoryForRead. One read always fits if there are no excerpts.
func (p *Pager) freeMemoryForExcerpt(bytes int64) bool {
	if !p.shrinkExcerpts(max(0, p.excerptBudget()-bytes)) {
		return false
	}
	if p.residentBytes.Load()+bytes > p.budget() && p.loadedBytes.Load() > 0 {
		p.evict(max(bytes, p.budget()/evictBudgetDivisor), true)
	}
	return true
}

func (p *Pager) serveExcerpt(req *readRequest) {
	records, err := p.readExcerpt(req)
	err = req.view.explain(req.queue.id, err)
	s, c, x := req.store, req.chunk, req.part.excerpt
	s.owner.Lock()
	defer s.owner.Unlock()
	switch {
	case s.closed:
	case s.excerpts[c] != x: // the chunk was loaded or released meanwhile
		s.owner.Arrived(req.queue.id)
	case err != nil:
		s.releaseExcerpt(c)
		s.failChunkRead(req.queue, c, err)
	default:
		s.installExcerpt(req.part, records)
		s.owner.Arrived(req.queue.id)
	}
}

func (p *Pager) readExcerpt(req *readRequest) ([]Record, error) {
	r, read := extentReader{pager: p, view: &req.view}, req.part
	if read.index == nil {
		index, err := r.readSparseIndex(req.queue.id)
		if err != nil {
			return nil, err
		}
		read.index = index
	}
	entries, off, err := r.locate(read.index, read.firstSlot, read.lastSlot)
	if err != nil {
		return nil, err
	}
	count := 1
	for left := read.aheadBytes; count < len(entries) && int64(entries[count].bytes) <= left; count++ {
		left -= int64(entries[count].bytes)
	}
	return r.readBodies(entries[:count], off)
}

func (s *Store) installExcerpt(read *excerptRead, records []Record) {
	p, x, c := s.folder.pager, read.excerpt, read.excerpt.chunk
	if x.loadState == loadAwaited {
		x.reservedUntil = p.now() + p.initialReservation<<x.queue.missedReservations
	}
	x.index, x.loadState = read.index, loadNone
	s.addToExcerpt(x, c.first+uint64(read.firstSlot), records)
	for slot := range c.expiries {
		r, ok := x.message(c.first + uint64(slot))
		if ok {
			c.expiries[slot] = r.ExpiryMs
		}
	}
}

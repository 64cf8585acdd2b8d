package segment

// A scattered reader examines a queue's messages in order, and takes them later in another order. It reads
// each body at most twice, unless the memory for excerpts runs out.

// examineChunksMin is the budget, in chunks, below which a chunk is likely to be evicted before all its messages
// are examined.
const examineChunksMin = 8

// scatteredReader is the position of a queue's scattered reader.
type scatteredReader struct {
	examinedChunk *chunk // holds the message that was last examined
	examining     bool   // the last request was to examine a message

	// The message that was last read from an excerpt. It is freed when the reader requests another.
	usedChunk *chunk
	usedSeq   uint64
}

// ResidentOrFetch is like ResidentOrPrefetch, for a caller that takes messages out of order. It reads only the
// message, and a few of its successors if they can stay in memory. The result is valid until the next call of
// ResidentOrFetch or ResidentOrExamine, or until the owner's lock is released.
func (s *Store) ResidentOrFetch(q, seq uint64) bool { return s.seekScattered(q, seq, false) }

// ResidentOrExamine is like ResidentOrFetch, for the pass in which the caller examines the messages in order.
// It does not load a chunk again that was evicted during that pass.
func (s *Store) ResidentOrExamine(q, seq uint64) bool { return s.seekScattered(q, seq, true) }

func (s *Store) seekScattered(q, seq uint64, examine bool) (inMemory bool) {
	if !s.Paged(q) {
		return true
	}
	qu := s.queue(q)
	i := qu.search(seq)
	if i == len(qu.chunks) || !qu.chunks[i].isLive(seq) {
		return true
	}
	if qu.scattered == nil {
		qu.scattered = &scatteredReader{}
	}
	c, reader := qu.chunks[i], qu.scattered
	if reader.usedChunk != nil && reader.usedSeq != seq {
		s.freeUsedMessage(reader)
	}
	reader.examining = examine
	inMemory = c.mem != nil
	if !inMemory {
		_, inMemory = s.excerpts[c].message(seq)
	}
	switch {
	case inMemory && examine:
		reader.examinedChunk = c
	case inMemory:
	case c.storedCount == 1, examine && c != reader.examinedChunk && s.folder.pager.budget() >= examineChunksMin*s.chunkBytes:
		s.requestChunk(qu, c, loadAwaited)
	default:
		s.requestExcerpt(qu, c, seq, loadAwaited)
	}
	return inMemory
}

// getFromExcerpt does the work of get for a paged-out chunk.
func (s *Store) getFromExcerpt(c *chunk, seq uint64) (Record, bool) {
	x := s.excerpts[c]
	r, ok := x.message(seq)
	if ok {
		x.reservedUntil, x.queue.missedReservations = 0, 0
		x.queue.scattered.usedChunk, x.queue.scattered.usedSeq = c, seq
	}
	return r, ok
}

// freeUsedMessage keeps unacknowledged messages from displacing those that were read ahead.
func (s *Store) freeUsedMessage(reader *scatteredReader) {
	x := s.excerpts[reader.usedChunk]
	reader.usedChunk = nil
	if x == nil {
		return
	}
	s.removeFromExcerpt(x, reader.usedSeq, reader.usedSeq)
	if !reader.examining {
		x.taken.set(int(reader.usedSeq - x.chunk.first))
	}
}

package segment

// victim is a chunk that is to be paged out, and how it looked when it was
// chosen.
type victim struct {
	queue *queue
	chunk *chunk
	view  chunkView
	move  bool // it has an extent already, in a file that is to go
}

// selectVictims chooses chunks of bytes of memory, the backlog and then the oldest first. It lets those go at
// once that have an extent or hold no message; the others it returns, to be
// written. The first time round it spares what a reader is at or comes to next,
// and tails that may be written to; if there is nothing else, these go as well.
func (s *Store) selectVictims(bytes int64) (batch []victim) {
	if s.closed {
		return nil
	}
	for _, skipNeeded := range []bool{true, false} {
		for _, r := range []*ring{&s.backlog, &s.ring} {
			for h := r.root.next; h != &r.root && bytes > 0; {
				next := h.next
				if !h.chunk.writing && !s.isReserved(h) && !(skipNeeded && h.queue.needsSoon(h.chunk)) {
					bytes -= h.pageOutCost()
					batch = s.evictOrBatch(h, batch)
				}
				h = next
			}
		}
		if len(batch) > 0 || bytes <= 0 {
			return batch
		}
	}
	return batch
}

// pageOutCost is the memory that a chunk frees, or the bytes to be written if it shares them.
func (h *resident) pageOutCost() int64 { return max(h.memory(), h.chunk.usage.bytes) }

// evictOrBatch takes a chunk out of memory if it needs no write, and otherwise adds it to a batch.
func (s *Store) evictOrBatch(h *resident, batch []victim) []victim {
	switch c, qu := h.chunk, h.queue; {
	case c.live == 0: // a tail: others go with their last message
		s.release(qu, c)
		qu.chunks = qu.chunks[:len(qu.chunks)-1]
	case c.file != nil:
		s.evictChunk(qu, c)
	default:
		c.sealed, c.writing = true, true
		v := victim{queue: qu, chunk: c, view: c.capture()}
		v.view.computeAttrs(s.folder.pager.indexOpts.Flags)
		c.commonAttrs, c.attrs = v.view.commonAttrs, v.view.attrs
		batch = append(batch, v)
	}
	return batch
}

// needsSoon reports whether a chunk had better stay: it is a tail, or where a
// reader is, or what comes after that.
func (q *queue) needsSoon(c *chunk) bool {
	if c == q.tail() && !c.sealed {
		return true
	}
	for at := q.hint; q.reading && at < min(q.hint+2, len(q.chunks)); at++ {
		if q.chunks[at] == c {
			return true
		}
	}
	return false
}

// evictChunk takes a chunk that has an extent out of memory.
func (s *Store) evictChunk(qu *queue, c *chunk) {
	c.sealed = true
	if c.headMs = headUnknown; c.prefix < c.slots {
		c.headMs = c.mem.recs[c.prefix].expiryMs
	}
	if c.mem.reservedUntil != 0 {
		qu.missed = min(qu.missed+1, missedMax)
	}
	s.detachResident(c)
	qu.paged++
	s.paged++
}

// finishPageOut hears that a victim has its extent, or with no file in view that it
// could not be written.
func (s *Store) finishPageOut(v *victim) {
	c := v.chunk
	c.writing = false
	switch {
	case v.view.file == nil: // stays in memory
	case c.released || c.live == 0 || int(c.slots) != v.view.slots: // a tail that was moved is empty, or has more in it now
		v.view.releaseExtent()
	default:
		if c.file != nil { // moved
			c.file.unref()
		}
		c.file, c.extentAt, c.size, c.stored = v.view.file, v.view.extentAt, v.view.size, v.view.stored
		s.clearUnwritten(c)
		// A reader may have come to it meanwhile: then it stays, and can go any time.
		if c.mem != nil && !v.move && !v.queue.isReading(c) {
			s.evictChunk(v.queue, c)
		}
	}
}

// clearUnwritten notes that a chunk has an extent now.
func (s *Store) clearUnwritten(c *chunk) {
	if c.mem != nil {
		s.addUnwritten(c.mem, -c.mem.unwritten)
	}
}

// isReading reports whether a reader is in chunk c.
func (q *queue) isReading(c *chunk) bool {
	return q.reading && q.hint < len(q.chunks) && q.chunks[q.hint] == c
}

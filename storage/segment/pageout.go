package segment

// victim is a chunk selected for paging out, with its state at that time.
type victim struct {
	queue      *queue
	chunk      *chunk
	view       chunkView
	captured   *resident // the memory that only this page-out reads through view; nil when compacting
	compacting bool      // the chunk already has an extent, which compaction is moving out of a sparse file
}

// selectVictims selects chunks that use about bytes of memory: backlog first, then the oldest chunks. Chunks
// that are empty or already have an extent are evicted at once. It returns the others, which must be written
// first. The first pass skips chunks that will be needed soon; the second pass takes them if the first found
// nothing to write.
func (s *Store) selectVictims(bytes int64) (batch []victim) {
	if s.closed {
		return nil
	}
	for _, skipNeeded := range []bool{true, false} {
		for _, r := range []*ring{&s.backlog, &s.ring} {
			for mem := r.root.next; mem != &r.root && bytes > 0; {
				next := mem.next
				if !mem.chunk.writing && !s.isReserved(mem) && !(skipNeeded && mem.queue.needsSoon(mem.chunk)) {
					bytes -= mem.pageOutCost()
					batch = s.evictOrBatch(mem, batch)
				}
				mem = next
			}
		}
		if len(batch) > 0 || bytes <= 0 {
			return batch
		}
	}
	return batch
}

// pageOutCost returns the larger of the chunk's memory and the bytes that paging it out writes. The latter is
// larger if the chunk shares bodies with other queues.
func (mem *resident) pageOutCost() int64 { return max(mem.memory(), mem.chunk.usage.bytes) }

// evictOrBatch evicts a chunk that needs no write, and otherwise adds it to batch.
func (s *Store) evictOrBatch(mem *resident, batch []victim) []victim {
	switch c, qu := mem.chunk, mem.queue; {
	case c.liveCount == 0: // only a tail chunk can be empty; other chunks are released with their last message
		s.releaseChunk(qu, c)
		qu.chunks = qu.chunks[:len(qu.chunks)-1]
	case c.file != nil:
		s.evictChunk(qu, c)
	default:
		c.sealed, c.writing = true, true
		v := victim{queue: qu, chunk: c, view: c.capture(), captured: c.mem}
		v.view.computeAttrs(s.folder.pager.indexOpts.Flags)
		c.commonAttrs, c.attrs = v.view.commonAttrs, v.view.attrs
		batch = append(batch, v)
	}
	return batch
}

// needsSoon reports whether c is still being filled, is being read, or is the next chunk to be read.
func (q *queue) needsSoon(c *chunk) bool {
	if c == q.tail() && !c.sealed || q.scattered != nil && c == q.scattered.examinedChunk {
		return true
	}
	for i := q.lastFoundIndex; q.hasReader && i < min(q.lastFoundIndex+2, len(q.chunks)); i++ {
		if q.chunks[i] == c {
			return true
		}
	}
	return false
}

// evictChunk frees the memory of a chunk that has an extent.
func (s *Store) evictChunk(qu *queue, c *chunk) {
	c.sealed = true
	s.recountKept(qu, c, c.keptTotal()) // a sealed chunk may no longer need its mask
	if c.headExpiryMs = expiryUnknown; c.deadPrefix < c.slots {
		c.headExpiryMs = c.mem.recs[c.deadPrefix].expiryMs
	}
	if c.mem.reservedUntil != 0 {
		qu.missedReservations = min(qu.missedReservations+1, missedReservationsMax)
	}
	if s.reusesEvicted {
		s.freeAllBlocks(c.mem)
	}
	s.detachResident(c)
	qu.pagedOutChunks++
	s.pagedOutChunks++
}

// finishPageOut gives a victim's new extent to its chunk. The view has no file if the write failed.
func (s *Store) finishPageOut(v *victim) {
	c := v.chunk
	c.writing = false
	if v.captured != nil {
		v.captured.captures-- // the chunk is sealed, so unshare has not reset the count
	}
	switch {
	case v.view.file == nil: // the write failed, so the chunk stays in memory
	case c.released || c.liveCount == 0 || int(c.slots) != v.view.slots: // the chunk was released, emptied or extended during the write
		v.view.releaseExtent()
	default:
		if c.file != nil { // compaction has moved the extent
			c.file.unref()
		}
		c.file, c.extentAt, c.size, c.storedCount = v.view.file, v.view.extentAt, v.view.size, v.view.storedCount
		s.clearExtraDiskBytes(c)
		s.countUnsaved(c)
		// If a reader has reached the chunk meanwhile, keep it in memory. It can be evicted later without a
		// write.
		if c.mem != nil && !v.compacting && !v.queue.isReading(c) {
			s.evictChunk(v.queue, c)
		}
	}
}

// clearExtraDiskBytes stops counting a chunk in Pager.extraDiskBytes, once the chunk has an extent.
func (s *Store) clearExtraDiskBytes(c *chunk) {
	if c.mem != nil {
		s.addExtraDiskBytes(c.mem, -c.mem.extraDiskBytes)
	}
}

// isReading reports whether the queue's reader is in chunk c.
func (q *queue) isReading(c *chunk) bool {
	return q.hasReader && q.lastFoundIndex < len(q.chunks) && q.chunks[q.lastFoundIndex] == c
}

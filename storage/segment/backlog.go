package segment

// A chunk becomes backlog when it is full, still has live messages, and its queue starts the next chunk.
// Consumers rarely need such a chunk soon, so a Pager may page out backlog even while it is within its
// budget. All other chunks are at a queue's tail or at a reader's position, and would have to be read back at
// once. The backlog has its own ring, so that selecting chunks from it does not visit the tail of every
// queue.

// backlogChunks is the number of full backlog chunks that stay in memory. While consumers lag their
// publishers by less than that, bodies are written only to the log and are not paged out.
const backlogChunks = 32

// LimitBacklog makes the Pager page out backlog even while it is within its budget. It must be called after
// Tune, and before the Pager has a store.
func (p *Pager) LimitBacklog() { p.backlogBytesMax.Store(backlogChunks * p.chunkBytes) }

// addToBacklog moves a chunk that is no longer its queue's tail to the backlog.
func (s *Store) addToBacklog(c *chunk) {
	if s.folder == nil || c.mem == nil || c.mem.loadedFromDisk || c.mem.inBacklog {
		return
	}
	if p := s.folder.pager; p.backlogBytesMax.Load() > 0 {
		c.sealed, c.mem.inBacklog = true, true // an unsealed chunk could be reset, which would corrupt Pager.backlogBytes
		c.mem.unlink()
		s.backlog.push(c.mem)
		p.backlogBytes.Add(c.mem.memory())
		if p.backlogExceeds(1) {
			p.wake()
		}
	}
}

// removeFromBacklog moves a chunk that a reader has reached back to the main ring.
func (s *Store) removeFromBacklog(mem *resident) {
	mem.inBacklog = false
	mem.unlink()
	s.ring.push(mem)
	s.folder.pager.backlogBytes.Add(-mem.memory())
}

// backlogExceeds reports whether the backlog in memory exceeds a multiple of its limit.
func (p *Pager) backlogExceeds(factor float64) bool {
	return float64(p.backlogBytes.Load()) > factor*float64(p.backlogBytesMax.Load())
}

// selectBacklogVictims is selectVictims for the backlog only. It skips chunks that a reader is about to use.
func (s *Store) selectBacklogVictims(bytes int64) (batch []victim) {
	if s.closed {
		return nil
	}
	for mem := s.backlog.root.next; mem != &s.backlog.root && bytes > 0; {
		next := mem.next
		switch {
		case mem.chunk.writing:
		case mem.queue.needsSoon(mem.chunk):
			s.removeFromBacklog(mem)
		default:
			bytes -= mem.pageOutCost()
			batch = s.evictOrBatch(mem, batch)
		}
		mem = next
	}
	return batch
}

package segment

// A chunk becomes backlog when its queue begins the next one: it is full, and some of its messages
// still wait. Few consumers need such a chunk soon, so a Pager may keep less of them than its budget
// allows. Other chunks are at the end of a queue or at a reader, where paging out would only cause a read.
// The backlog has a ring of its own, so that choosing from it does not visit the tail of every queue.

// backlogChunks is how many full chunks of backlog stay in memory. Consumers that are this close
// behind their publishers cause no second write of a body.
const backlogChunks = 32

// LimitBacklog makes the Pager page a backlog out even while it is within its budget. It must be called
// after Tune, and before the Pager has a store.
func (p *Pager) LimitBacklog() { p.backlogMax.Store(backlogChunks * p.chunkBytes) }

// addToBacklog counts a chunk that has stopped being its queue's tail.
func (s *Store) addToBacklog(c *chunk) {
	if s.folder == nil || c.mem == nil || c.mem.loaded || c.mem.backlog {
		return
	}
	if p := s.folder.pager; p.backlogMax.Load() > 0 {
		c.sealed, c.mem.backlog = true, true // so it is not reset, which would lose the count
		c.mem.unlink()
		s.backlog.push(c.mem)
		if p.backlog.Add(c.mem.memory()); p.backlogOver(1) {
			p.wake()
		}
	}
}

// removeFromBacklog stops counting a chunk that a reader has reached.
func (s *Store) removeFromBacklog(h *resident) {
	h.backlog = false
	h.unlink()
	s.ring.push(h)
	s.folder.pager.backlog.Add(-h.memory())
}

// backlogOver reports whether the backlog in memory exceeds a multiple of its limit.
func (p *Pager) backlogOver(factor float64) bool {
	return float64(p.backlog.Load()) > factor*float64(p.backlogMax.Load())
}

// selectBacklogVictims is victims for the backlog alone. A chunk that a reader is about to use stays in memory.
func (s *Store) selectBacklogVictims(bytes int64) (batch []victim) {
	if s.closed {
		return nil
	}
	for h := s.backlog.root.next; h != &s.backlog.root && bytes > 0; {
		next := h.next
		switch {
		case h.chunk.writing:
		case h.queue.needsSoon(h.chunk):
			s.removeFromBacklog(h)
		default:
			bytes -= h.pageOutCost()
			batch = s.evictOrBatch(h, batch)
		}
		h = next
	}
	return batch
}

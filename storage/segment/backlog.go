package segment

// The backlog consists of the full chunks between a queue's readers and its tail. Consumers rarely need such
// a chunk soon, so a Pager may page it out even while memory is within the budget. All other chunks are at a
// queue's tail or at a reader's position, and would have to be read back immediately. The backlog chunks are
// kept in their own list, so that selecting them does not visit the tail of every queue.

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
		c.sealed, c.mem.inBacklog = true, true // seal it, because resetting the chunk would corrupt Pager.backlogBytes
		c.mem.unlink()
		s.backlog.push(c.mem)
		s.folder.countBacklog(c.mem.memory())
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
	s.folder.countBacklog(-mem.memory())
}

func (f *Folder) countBacklog(bytes int64) {
	f.backlogBytes.Add(bytes)
	f.pager.backlogBytes.Add(bytes)
}

// backlogExceeds reports whether the backlog in memory exceeds a multiple of its limit.
func (p *Pager) backlogExceeds(factor float64) bool {
	return float64(p.backlogBytes.Load()) > factor*float64(p.backlogBytesMax.Load())
}

// selectBacklogVictims selects backlog chunks to page out, except those that a reader is about to use.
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

package segment

// scan iterates over a queue's messages. For paged-out chunks it reads only the index.
type scan struct {
	store *Store
	queue *queue
	next  uint64 // next sequence number to visit
	last  uint64 // last sequence number to visit
	visit func(seq uint64, r Record)
	done  func()
}

// Scan calls visit for each live message of queue q that is not kept, in order, and then done. At a paged-out chunk it returns,
// and continues asynchronously with the owner's lock held; messages dropped meanwhile may or may not be
// visited. Records of paged-out messages have a Weight instead of a Body. If the queue is dropped or a read
// fails, done is never called. A scratch store continues after a failed read.
func (s *Store) Scan(q uint64, visit func(seq uint64, r Record), done func()) {
	qu := s.queue(q)
	if qu == nil {
		done()
		return
	}
	sc := &scan{store: s, queue: qu, last: qu.lastSeq, visit: visit, done: done}
	sc.advance()
}

// advance visits resident chunks, and requests the index of the first paged-out one.
func (sc *scan) advance() {
	qu := sc.queue
	for i := qu.search(sc.next); i < len(qu.chunks) && qu.chunks[i].first <= sc.last; i++ {
		c := qu.chunks[i]
		if c.allKept {
			continue
		}
		if c.mem == nil {
			sc.store.folder.pager.enqueueRead(readRequest{store: sc.store, queue: qu, chunk: c, view: c.capture(), scan: sc})
			return
		}
		for slot := int(c.deadPrefix); slot < int(c.slots); slot++ {
			if seq := c.first + uint64(slot); c.has(QueuedMessages, slot) && seq >= sc.next && seq <= sc.last {
				sc.visit(seq, c.mem.recs[slot].record(c.mem.blocks))
			}
		}
		sc.next = c.first + uint64(c.slots)
	}
	sc.done()
}

// serveScan reads and visits the index of one chunk, and then advances the scan.
func (p *Pager) serveScan(req *readRequest) {
	b := make([]byte, req.view.indexBytes())
	err := req.view.read(b)
	var entries []byte
	if err == nil {
		entries, _, err = req.view.parseIndex(req.queue.id, b)
	}
	err = req.view.explain(req.queue.id, err)
	s, c, sc := req.store, req.chunk, req.scan
	s.owner.Lock()
	defer s.owner.Unlock()
	switch {
	case s.closed:
		return
	case err != nil:
		s.failRead(err, sc.resume)
		return
	}
	for ; len(entries) > 0 && !c.released; entries = entries[indexEntryBytes:] {
		e := parseIndexEntry(entries)
		if seq := c.first + uint64(e.slot); e.slot < int(c.slots) && c.has(QueuedMessages, e.slot) && seq >= sc.next && seq <= sc.last {
			sc.visit(seq, Record{Flags: e.flags, Priority: e.prio, ExpiryMs: e.expiryMs, Weight: e.weight})
		}
	}
	if !c.released { // otherwise a merged chunk may have its messages
		sc.next = max(sc.next, req.view.first+uint64(req.view.slots))
	}
	sc.resume()
}

// resume advances the scan, unless its queue was dropped.
func (sc *scan) resume() {
	if sc.store.queues[sc.queue.id] == sc.queue {
		sc.advance()
	}
}

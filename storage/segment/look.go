package segment

// Look is neighbouring messages of one queue as they were at one moment, to be read
// without the owner's lock. What is on disk is read for the Look alone: it takes no
// room in the store, and nothing is paged out for it.
type Look struct {
	queue uint64
	chunk chunkView
}

// Look captures the messages around the first live one of queue q at or after seq,
// or with back the last one at or before it. ok is false if there is none. It is to
// be released.
func (s *Store) Look(q, seq uint64, back bool) (l *Look, at uint64, ok bool) {
	qu := s.queue(q)
	if qu == nil || s.closed {
		return nil, 0, false
	}
	i, step := qu.search(seq), 1
	if back {
		step = -1
		if i == len(qu.chunks) {
			i--
		}
	}
	for ; i >= 0 && i < len(qu.chunks); i += step {
		c := qu.chunks[i]
		if at, ok = c.nearestLive(seq, back); ok {
			return &Look{queue: q, chunk: c.capture()}, at, true
		}
	}
	return nil, 0, false
}

// Look is the messages around the first one of the view that comes at or after seq of queue
// q, in a later queue if need be. ok is false if there is none. It is to be released.
func (v *View) Look(q, seq uint64) (l *Look, at uint64, ok bool) {
	for i := range v.queues {
		vq := &v.queues[i]
		if vq.id < q {
			continue
		}
		if vq.id > q {
			seq = 0
		}
		for j := range vq.chunks {
			if at, ok := vq.chunks[j].nextLive(seq); ok {
				l := &Look{queue: vq.id, chunk: vq.chunks[j]}
				if l.chunk.file != nil {
					l.chunk.file.ref()
				}
				return l, at, true
			}
		}
	}
	return nil, 0, false
}

// Forget lets go of what comes before seq of queue q: the view is read forwards.
func (v *View) Forget(q, seq uint64) {
	for ; len(v.queues) > 0 && v.queues[0].id <= q; v.queues = v.queues[1:] {
		vq := &v.queues[0]
		for ; len(vq.chunks) > 0; vq.chunks = vq.chunks[1:] {
			c := &vq.chunks[0]
			if _, ok := c.nextLive(seq); ok && vq.id == q {
				return
			}
			c.releaseExtent()
			*c = chunkView{}
		}
	}
}

// nextLive is the first live message of the chunk at or after seq.
func (c *chunkView) nextLive(seq uint64) (uint64, bool) {
	slot := c.prefix
	if seq > c.first+uint64(slot) {
		slot = int(min(seq-c.first, uint64(c.slots)))
	}
	for ; slot < c.slots; slot++ {
		if !c.isDead(slot) {
			return c.first + uint64(slot), true
		}
	}
	return 0, false
}

// nearestLive is the first live message of the chunk at or after seq, or with back the
// last one at or before it.
func (c *chunk) nearestLive(seq uint64, back bool) (uint64, bool) {
	first, last, step := int(c.prefix), int(c.slots)-1, 1
	if back {
		first, last, step = last, first, -1
	}
	for slot := first; slot != last+step && c.live > 0; slot += step {
		at := c.first + uint64(slot)
		if (back && at <= seq || !back && at >= seq) && !c.isDead(slot) {
			return at, true
		}
	}
	return 0, false
}

// Queue is the one that the messages are in.
func (l *Look) Queue() uint64 { return l.queue }

// Span is which messages can be in the Look.
func (l *Look) Span() (first, last uint64) {
	return l.chunk.first + uint64(l.chunk.prefix), l.chunk.first + uint64(l.chunk.slots) - 1
}

// Has reports whether message seq is in the Look.
func (l *Look) Has(seq uint64) bool {
	first, last := l.Span()
	return seq >= first && seq <= last && !l.chunk.isDead(int(seq-l.chunk.first))
}

// Load reads what is on disk. ErrDamaged says that it is not what was written there.
func (l *Look) Load() error {
	if l.chunk.recs != nil {
		return nil
	}
	all, err := l.chunk.load(l.queue)
	if err == nil {
		l.chunk.recs, l.chunk.blocks = all.recs, all.blocks
	}
	return err
}

// Record is message seq, which the Look has, once it is loaded.
func (l *Look) Record(seq uint64) Record {
	return l.chunk.recs[seq-l.chunk.first].record(l.chunk.blocks)
}

// Release lets go of what is on disk. What was read of it stays valid.
func (l *Look) Release() { l.chunk.releaseExtent() }

package segment

import "sort"

// UncachedRead is a point-in-time capture of consecutive messages of one queue, readable without the owner's
// lock. Data that it reads from disk is not cached in the store, and evicts nothing.
type UncachedRead struct {
	queue uint64
	chunk chunkView
}

// UncachedRead captures the chunk with the first live message of queue q at or after seq, or, if backward is
// set, the last at or before it. found is that message's sequence number, and ok is false if there is none.
// The caller must release the result.
func (s *Store) UncachedRead(q, seq uint64, backward bool) (l *UncachedRead, found uint64, ok bool) {
	return s.UncachedReadOf(AllMessages, q, seq, backward)
}

// UncachedReadOf is like UncachedRead, for the messages of one class.
func (s *Store) UncachedReadOf(class Class, q, seq uint64, backward bool) (l *UncachedRead, found uint64, ok bool) {
	qu := s.queue(q)
	if qu == nil || s.closed {
		return nil, 0, false
	}
	i, step := qu.search(seq), 1
	if backward {
		step = -1
		if i == len(qu.chunks) {
			i--
		}
	}
	for ; i >= 0 && i < len(qu.chunks); i += step {
		c := qu.chunks[i]
		if found, ok = c.nearestLive(class, seq, backward); ok {
			l = &UncachedRead{queue: q, chunk: c.capture()}
			l.chunk.hideOthers(c, class)
			return l, found, true
		}
	}
	return nil, 0, false
}

// UncachedRead captures the chunk with the view's first message of queue q at or after seq, or returns nil. The caller
// must release the result.
func (v *View) UncachedRead(q, seq uint64) *UncachedRead {
	i := sort.Search(len(v.queues), func(i int) bool { return v.queues[i].id >= q })
	if i == len(v.queues) || v.queues[i].id != q {
		return nil
	}

	chunks := v.queues[i].chunks
	start := sort.Search(len(chunks), func(j int) bool { return chunks[j].first+uint64(chunks[j].slots) > seq })
	for _, chunk := range chunks[start:] {
		if _, ok := chunk.nextLive(seq); ok {
			if chunk.file != nil {
				chunk.file.ref()
			}
			return &UncachedRead{queue: q, chunk: chunk}
		}
	}
	return nil
}

// ReleaseBefore releases the chunks before seq of queue q, for a caller that reads the view forwards.
func (v *View) ReleaseBefore(q, seq uint64) {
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

// nextLive returns the first live message at or after seq.
func (c *chunkView) nextLive(seq uint64) (uint64, bool) {
	slot := c.deadPrefix
	if seq > c.first+uint64(slot) {
		slot = int(min(seq-c.first, uint64(c.slots)))
	}
	for ; slot < c.slots; slot++ {
		if c.isReadable(slot) {
			return c.first + uint64(slot), true
		}
	}
	return 0, false
}

// nearestLive returns the first live message at or after seq or, if backward is set, the last at or before
// it.
func (c *chunk) nearestLive(class Class, seq uint64, backward bool) (uint64, bool) {
	if c.countOf(class) == 0 {
		return 0, false
	}

	first, last, step := int(c.deadPrefix), int(c.slots)-1, 1
	if backward {
		first, last, step = last, first, -1
	}
	for slot := first; slot != last+step; slot += step {
		slotSeq := c.first + uint64(slot)
		if (backward && slotSeq <= seq || !backward && slotSeq >= seq) && c.has(class, slot) {
			return slotSeq, true
		}
	}
	return 0, false
}

// Queue returns the id of the messages' queue.
func (l *UncachedRead) Queue() uint64 { return l.queue }

// Span returns the range of sequence numbers that l covers.
func (l *UncachedRead) Span() (first, last uint64) {
	return l.chunk.first + uint64(l.chunk.deadPrefix), l.chunk.first + uint64(l.chunk.slots) - 1
}

// Has reports whether l holds message seq.
func (l *UncachedRead) Has(seq uint64) bool {
	first, last := l.Span()
	return seq >= first && seq <= last && l.chunk.isReadable(int(seq-l.chunk.first))
}

// MayExpire reports whether any of the messages may have an expiry. It needs no Load.
func (l *UncachedRead) MayExpire() bool { return l.chunk.hasExpiry }

// DiskBytes returns how much Load reads if the messages are on disk.
func (l *UncachedRead) DiskBytes() int { return int(l.chunk.size) }

// Load reads the messages from disk if necessary. It returns ErrDamaged if they are corrupt.
func (l *UncachedRead) Load() error {
	if l.chunk.recs != nil {
		return nil
	}
	extent, err := l.chunk.load(l.queue)
	if err == nil {
		l.chunk.recs, l.chunk.blocks = extent.recs, extent.blocks
	}
	return l.chunk.explain(l.queue, err)
}

// Record returns message seq. Load must have succeeded, and Has must be true.
func (l *UncachedRead) Record(seq uint64) Record {
	return l.chunk.recs[seq-l.chunk.first].record(l.chunk.blocks)
}

// Release releases the extent. Messages that were loaded stay valid.
func (l *UncachedRead) Release() { l.chunk.releaseExtent() }

package segment

// msgAttrs is what can be told of a message at once, wherever it is.
type msgAttrs struct{ flags, prio uint8 }

// slotAttrs are those of a chunk whose messages differ, by slot: two bytes for each.
type slotAttrs struct{ bySlot []msgAttrs }

// computeAttrs works out the marks of a chunk that is in memory, of those flags.
func (c *chunkView) computeAttrs(flagMask uint8) {
	first := true
	c.attrs = nil
	for slot := c.prefix; slot < c.slots; slot++ {
		r := &c.recs[slot]
		m := msgAttrs{r.flags & flagMask, r.prio}
		switch {
		case c.isDead(slot):
		case first:
			c.commonAttrs, first = m, false
		case c.attrs != nil:
			c.attrs.bySlot[slot] = m
		case m != c.commonAttrs:
			c.attrs = &slotAttrs{make([]msgAttrs, c.slots)}
			for i := range slot {
				c.attrs.bySlot[i] = c.commonAttrs
			}
			c.attrs.bySlot[slot] = m
		}
	}
}

// Mark returns the priority of message seq of queue q, and those of its flags
// that the Pager's Sense names, without asking for it. Without a Pager these
// are all of its flags.
func (s *Store) Mark(q, seq uint64) (flags, prio uint8, ok bool) {
	qu := s.queue(q)
	if qu == nil {
		return 0, 0, false
	}
	at := qu.search(seq)
	if at == len(qu.chunks) || !qu.chunks[at].alive(seq) {
		return 0, 0, false
	}
	c := qu.chunks[at]
	m := c.commonAttrs
	switch {
	case c.mem != nil:
		r := &c.mem.recs[seq-c.first]
		m = msgAttrs{r.flags, r.prio}
		if s.folder != nil {
			m.flags &= s.folder.pager.indexOpts.Flags
		}
	case c.attrs != nil:
		m = c.attrs.bySlot[seq-c.first]
	}
	return m.flags, m.prio, true
}

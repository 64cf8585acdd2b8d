package segment

import "slices"

// msgAttrs are the attributes of a message that are available even while it is paged out.
type msgAttrs struct{ flags, prio uint8 }

// slotAttrs holds the attributes of each message of a chunk, if they are not all equal.
type slotAttrs struct{ bySlot []msgAttrs }

// computeAttrs derives commonAttrs or attrs from an in-memory chunk's records, keeping the flags in flagMask.
func (c *chunkView) computeAttrs(flagMask uint8) {
	isFirst := true
	c.attrs = nil
	for slot := c.deadPrefix; slot < c.slots; slot++ {
		r := &c.recs[slot]
		m := msgAttrs{r.flags & flagMask, r.prio}
		switch {
		case c.isDead(slot):
		case isFirst:
			c.commonAttrs, isFirst = m, false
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

// FlagsAndPriority returns the flags and priority of message seq of queue q without paging it in. With a
// Pager, the flags are masked by IndexOptions.Flags.
func (s *Store) FlagsAndPriority(q, seq uint64) (flags, prio uint8, ok bool) {
	qu := s.queue(q)
	if qu == nil {
		return 0, 0, false
	}
	i := qu.search(seq)
	if i == len(qu.chunks) || !qu.chunks[i].isLive(seq) {
		return 0, 0, false
	}
	c := qu.chunks[i]
	m := c.attrsOf(int(seq - c.first))
	if s.folder != nil {
		m.flags &= s.folder.pager.indexOpts.Flags
	}
	return m.flags, m.prio, true
}

// NextFlagged returns the first message of a class in queue q at or after from that has a flag of
// IndexOptions.Flags. It pages nothing in.
func (s *Store) NextFlagged(class Class, q, from uint64, flag uint8) (seq uint64, ok bool) {
	qu := s.queue(q)
	if qu == nil {
		return 0, false
	}

	for _, c := range qu.chunks[qu.search(from):] {
		isUniform := c.mem == nil && c.attrs == nil
		if isUniform && c.commonAttrs.flags&flag == 0 || c.countOf(class) == 0 {
			continue
		}

		for slot := max(int(c.deadPrefix), int(max(from, c.first)-c.first)); slot < int(c.slots); slot++ {
			if c.attrsOf(slot).flags&flag != 0 && c.has(class, slot) {
				return c.first + uint64(slot), true
			}
		}
	}
	return 0, false
}

func (c *chunk) attrsOf(slot int) msgAttrs {
	switch {
	case c.mem != nil:
		return msgAttrs{c.mem.recs[slot].flags, c.mem.recs[slot].prio}
	case c.attrs != nil:
		return c.attrs.bySlot[slot]
	}
	return c.commonAttrs
}

// MayExpire reports whether a message of queue q may have an expiry. It pages nothing in.
func (s *Store) MayExpire(q uint64) bool {
	qu := s.queue(q)
	return qu != nil && slices.ContainsFunc(qu.chunks, func(c *chunk) bool { return c.hasExpiry && c.countOf(QueuedMessages) > 0 })
}

package segment

// A kept message has left its queue, and stays in its chunk so that it can be brought back. Paging, compaction and
// snapshots treat it like any other live message. Drop, Scan and the sizes of a queue leave it out.
//
// A manifest does not record which messages are kept. The owner calls Keep again after Restore.

// Class selects messages by whether they are kept.
type Class uint8

// The values of Class.
const (
	AllMessages Class = iota
	QueuedMessages
	KeptMessages
)

// keptSlots marks some of the live messages of a chunk as kept.
type keptSlots struct {
	slots bitmap
	count uint16
	usage usage // an estimate if it has changed while the chunk was paged out
}

// keptTotal is the number and size of a set of kept messages.
type keptTotal struct {
	usage
	count int64
}

// Keep marks the messages first..last of queue q as kept. Unknown ones are ignored.
func (s *Store) Keep(q, first, last uint64) {
	qu := s.queue(q)
	if qu == nil {
		return
	}

	for i := qu.search(first); i < len(qu.chunks) && qu.chunks[i].first <= last; i++ {
		c := qu.chunks[i]
		if c != qu.tail() {
			c.sealed = true // so that it needs no mask, and cannot become the open tail again
		}

		before := c.keptTotal()
		c.markKept(first, last)
		s.recountKept(qu, c, before)
	}
}

// Erase removes the kept messages among first..last of queue q.
func (s *Store) Erase(q, first, last uint64) {
	qu := s.queue(q)
	if qu == nil {
		return
	}

	for _, r := range qu.appendRuns(nil, KeptMessages, first, last) {
		c := qu.chunks[qu.search(r.first)]
		before := c.keptTotal()
		c.unmarkKept(r.first, r.last)
		s.recountKept(qu, c, before)
		s.dropRange(qu, r.first, r.last)
	}
}

// KeptTotal returns the size of all kept bodies. It is 0 only if no message is kept.
func (s *Store) KeptTotal() int64 { return max(s.kept.bytes, s.kept.count) }

// BytesFrom estimates the size of the bodies of queue q from seq on, including the kept ones.
func (s *Store) BytesFrom(q, seq uint64) (bytes int64) {
	qu := s.queue(q)
	if qu == nil {
		return 0
	}

	for _, c := range qu.chunks[qu.search(seq):] {
		bytes += c.usage.bytes
	}
	return bytes
}

// KeptSize estimates the size and the weight of the kept messages among first..last of queue q.
func (s *Store) KeptSize(q, first, last uint64) (bytes, weight int64) {
	qu := s.queue(q)
	if qu == nil {
		return 0, 0
	}

	var sum usage
	for _, r := range qu.appendRuns(nil, KeptMessages, first, last) {
		c := qu.chunks[qu.search(r.first)]
		from, to := c.slotRange(r.first, r.last)
		sum.add(c.usageOfKept(from, to))
	}
	return sum.bytes, sum.weight
}

// seqRun is a range of sequence numbers within one chunk.
type seqRun struct{ first, last uint64 }

// appendRuns appends the live messages of a class among first..last.
func (q *queue) appendRuns(runs []seqRun, class Class, first, last uint64) []seqRun {
	for i := q.search(first); i < len(q.chunks) && q.chunks[i].first <= last; i++ {
		c := q.chunks[i]
		if c.countOf(class) == 0 {
			continue
		}

		from, to := c.slotRange(first, last)
		if isUniform := c.allKept && c.deadSlots == nil; isUniform && from <= to {
			runs = append(runs, seqRun{c.first + uint64(from), c.first + uint64(to)})
			continue
		}

		for slot := from; slot <= to; slot++ {
			start := slot
			for slot <= to && c.has(class, slot) {
				slot++
			}
			if slot > start {
				runs = append(runs, seqRun{c.first + uint64(start), c.first + uint64(slot) - 1})
			}
		}
	}
	return runs
}

// slotRange returns the slots of first..last above the dead prefix. The range may be empty. last must not be below the
// chunk.
func (c *chunk) slotRange(first, last uint64) (from, to int) {
	from, to = int(c.deadPrefix), int(c.slots)-1
	if first > c.first {
		from = max(from, int(min(first-c.first, uint64(c.slots))))
	}
	if last-c.first < uint64(c.slots) {
		to = int(last - c.first)
	}
	return from, to
}

// has reports whether a slot holds a live message of a class.
func (c *chunk) has(class Class, slot int) bool {
	if c.isDead(slot) {
		return false
	}

	isKept := c.allKept || c.kept != nil && c.kept.slots.has(slot)
	return class == AllMessages || isKept == (class == KeptMessages)
}

func (c *chunk) countOf(class Class) int64 {
	switch class {
	case KeptMessages:
		return c.keptTotal().count
	case QueuedMessages:
		return int64(c.liveCount) - c.keptTotal().count
	}
	return int64(c.liveCount)
}

func (c *chunk) keptTotal() keptTotal {
	switch {
	case c.allKept:
		return keptTotal{c.usage, int64(c.liveCount)}
	case c.kept != nil:
		return keptTotal{c.kept.usage, int64(c.kept.count)}
	}
	return keptTotal{}
}

// queuedUsage returns the usage of the live messages that are not kept.
func (c *chunk) queuedUsage() usage {
	v := c.usage
	v.sub(c.keptTotal().usage)
	return v
}

// usageOfKept returns the usage of consecutive slots, which are all kept.
func (c *chunk) usageOfKept(from, to int) (sum usage) {
	total, n := c.keptTotal(), int64(to-from+1)
	if n == total.count {
		return total.usage
	}
	if c.mem == nil {
		return total.fraction(n, total.count)
	}

	for _, r := range c.mem.recs[from : to+1] {
		sum.add(usage{int64(r.bytes), int64(r.weight)})
	}
	return sum
}

func (c *chunk) markKept(first, last uint64) {
	from, to := c.slotRange(first, last)
	if c.allKept || from > to {
		return
	}

	coversChunk := from == int(c.deadPrefix) && to == int(c.slots)-1
	if coversChunk && c.sealed {
		c.kept, c.allKept = nil, true
		return
	}

	// The sizes of paged-out messages are only on disk.
	var average usage
	if n := c.countOf(QueuedMessages); c.mem == nil && n > 0 {
		average = c.queuedUsage().fraction(1, n)
	}
	if c.kept == nil {
		c.kept = &keptSlots{}
	}
	for slot := from; slot <= to; slot++ {
		if !c.has(QueuedMessages, slot) {
			continue
		}

		size := average
		if c.mem != nil {
			size = usage{int64(c.mem.recs[slot].bytes), int64(c.mem.recs[slot].weight)}
		}
		c.kept.slots.set(slot)
		c.kept.count++
		c.kept.usage.add(size)
	}
}

// unmarkKept prepares consecutive kept messages for their drop. A chunk with only kept messages needs no change.
func (c *chunk) unmarkKept(first, last uint64) {
	if c.allKept {
		return
	}

	from, to := c.slotRange(first, last)
	c.kept.usage.sub(c.usageOfKept(from, to))
	for slot := from; slot <= to; slot++ {
		c.kept.slots.clear(slot)
		c.kept.count--
	}
}

// remeasureKept replaces the estimate of the kept messages of a chunk that has just been loaded.
func (c *chunk) remeasureKept() {
	if c.kept == nil {
		return
	}

	c.kept.usage = usage{}
	for slot := int(c.deadPrefix); slot < int(c.slots); slot++ {
		if c.has(KeptMessages, slot) {
			c.kept.usage.add(usage{int64(c.mem.recs[slot].bytes), int64(c.mem.recs[slot].weight)})
		}
	}
}

// recountKept must follow each change of a chunk that has kept messages. before is the chunk's earlier keptTotal.
func (s *Store) recountKept(qu *queue, c *chunk, before keptTotal) {
	switch k := c.kept; {
	case k == nil:
	case k.count == 0:
		c.kept = nil
	case k.count == c.liveCount && c.sealed:
		c.kept, c.allKept = nil, true
	default: // an estimate must not make the size of the other messages negative
		k.usage = usage{min(k.usage.bytes, c.usage.bytes), min(k.usage.weight, c.usage.weight)}
	}

	change := c.keptTotal()
	change.sub(before.usage)
	for _, total := range [...]*keptTotal{&qu.kept, &s.kept} {
		total.add(change.usage)
		total.count += change.count - before.count
	}
}

// hideOthers makes the readers of a chunk's capture skip the messages outside a class. Writers still see them.
func (v *chunkView) hideOthers(c *chunk, class Class) {
	if c.countOf(class) == int64(c.liveCount) {
		return
	}

	v.hiddenSlots = new(bitmap)
	for slot := v.deadPrefix; slot < v.slots; slot++ {
		if !c.has(class, slot) {
			v.hiddenSlots.set(slot)
		}
	}
}

// isReadable reports whether a slot is live, and not hidden from readers.
func (v *chunkView) isReadable(slot int) bool {
	return !v.isDead(slot) && (v.hiddenSlots == nil || !v.hiddenSlots.has(slot))
}

package handover

import "slices"

// A new leader does not know which destinations have a routed message, so it joins the lists of all of them. If one
// full queue has held up a large fan-out, that would take time and memory for each message and destination. These lists
// therefore share whole blocks, and skip those that have arrived. That is safe because a full block never changes.

// inheritance adds the routed messages of earlier leaders to the lists.
type inheritance struct {
	sender  *Sender
	entries []entry // not added yet; they have the same destinations
}

func (in *inheritance) add(e entry) {
	if len(in.entries) > 0 && in.entries[0].path != e.path && !slices.Equal(in.entries[0].path.queues, e.path.queues) {
		in.addSingly()
	}
	in.entries = append(in.entries, e)
	if len(in.entries) == blockEntries {
		in.addAsBlock()
	}
}

func (in *inheritance) addSingly() {
	for _, e := range in.entries {
		in.sender.addToLists(e, nil)
	}
	in.entries = in.entries[:0]
}

func (in *inheritance) addAsBlock() {
	c, b := in.sender, &block{inherited: map[*path]int{}}
	for _, e := range in.entries {
		b.push(c.assignOrder(e))
		b.inherited[e.path]++
	}
	for _, id := range b.last.path.queues {
		l := c.ensureList(id)
		l.entries.blocks = append(l.entries.blocks, b)
		l.entries.count += b.count
		for p, n := range b.inherited {
			l.paths[p] = true
			p.lists[l] += n
		}
		c.schedule(&l.reader)
	}
	in.entries = in.entries[:0]
}

// skipArrivedBlock removes a shared block from the head of a list that is not empty, and reports whether it did. The
// destination must have all its messages, and another list must hold them, because the last list ends them.
func (l *list) skipArrivedBlock() bool {
	if len(l.entries.head) > 0 {
		return false
	}
	b := l.entries.blocks[0]
	if b.inherited == nil || !l.hasArrived(b.last.ticket) || !l.sharesWithAnother(b) {
		return false
	}
	l.entries.blocks[0] = nil
	l.entries.blocks = l.entries.blocks[1:]
	l.entries.count -= b.count
	for p, n := range b.inherited {
		l.uncount(p, n)
		p.lastStored = max(p.lastStored, b.last.order)
	}
	return true
}

// sharesWithAnother reports whether another list holds all entries of a shared block. Their orders are consecutive.
func (l *list) sharesWithAnother(b *block) bool {
	first := entry{order: b.last.order + 1 - blockEntries}
	for other := range b.last.path.lists {
		if other != l && other.holds(first) {
			return true
		}
	}
	return false
}

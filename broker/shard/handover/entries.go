package handover

import (
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"warren/fsm/queue"
	"warren/mq"
)

// blockEntries is the number of entries that are encoded together.
const blockEntries = 128

// entry is a message that waits to be routed, or for one destination.
type entry struct {
	path    *path
	seq     mq.Seq
	ticket  queue.Ticket // 0 if it has none
	order   uint64       // increases as messages join lists. Unlike a ticket, unrecorded messages have one too
	sinceMs int64        // the Sender.nowMs at which it was first routed, or 0
}

// slot is an entry near the head of its entryList, where a list tracks its attempts.
type slot struct {
	entry
	inFlight  *message // nil unless the result of an attempt is outstanding
	bodyBytes int64    // known from the first attempt
	stored    bool     // the destination has it
	obsolete  bool     // the message or the destination no longer exists
}

func (s *slot) isDone() bool { return s.stored || s.obsolete }

// entryList is a first-in, first-out list. Millions of messages may wait, so only the entries at its head are slots.
// The others take about six bytes each. The zero value is an empty list.
type entryList struct {
	head   []slot
	blocks []*block // none is empty
	count  int
}

// block holds consecutive entries. Each is encoded as the index of its path and its differences from the one before.
type block struct {
	paths     []*path
	encoded   []byte
	last      entry
	count     int
	inherited map[*path]int // the number of entries by path, if lists share the block; see inheritance
}

func (b *block) push(e entry) {
	i := slices.Index(b.paths, e.path)
	if i < 0 {
		i, b.paths = len(b.paths), append(b.paths, e.path)
	}
	last := &b.last
	for _, n := range [...]int64{int64(i), int64(e.seq - last.seq), int64(e.ticket - last.ticket), int64(e.order - last.order), e.sinceMs - last.sinceMs} {
		b.encoded = binary.AppendVarint(b.encoded, n)
	}
	b.last = e
	b.count++
	if b.count == blockEntries {
		b.encoded = slices.Clone(b.encoded) // releases the spare capacity
	}
}

func (b *block) all(yield func(entry) bool) {
	rest := b.encoded
	next := func() int64 {
		n, size := binary.Varint(rest)
		rest = rest[size:]
		return n
	}
	var e entry
	for range b.count {
		e.path = b.paths[next()]
		e.seq += mq.Seq(next())
		e.ticket += queue.Ticket(next())
		e.order += uint64(next())
		e.sinceMs += next()
		if !yield(e) {
			return
		}
	}
}

func (l *entryList) push(e entry) {
	l.count++
	n := len(l.blocks)
	if n == 0 && len(l.head) < blockEntries {
		l.head = append(l.head, slot{entry: e})
		return
	}
	if n == 0 || l.blocks[n-1].count == blockEntries {
		l.blocks = append(l.blocks, &block{})
	}
	l.blocks[len(l.blocks)-1].push(e)
}

// at returns the entry at a position below count. The pointer is valid until the next call of any method.
func (l *entryList) at(i int) *slot {
	for i >= len(l.head) {
		for e := range l.blocks[0].all {
			l.head = append(l.head, slot{entry: e})
		}
		l.blocks[0] = nil
		l.blocks = l.blocks[1:]
	}
	return &l.head[i]
}

func (l *entryList) pop() slot {
	first := *l.at(0)
	l.head[0] = slot{}
	l.head = l.head[1:]
	l.count--
	return first
}

// findSlot returns the slot with an order, or nil. The entries must be sorted by order.
func (l *entryList) findSlot(order uint64) *slot {
	i := sort.Search(len(l.head), func(i int) bool { return l.head[i].order >= order })
	if i == len(l.head) || l.head[i].order != order {
		return nil
	}
	return &l.head[i]
}

// onPaths iterates over the entries whose path is in a set, without decoding the blocks that have none. The caller may
// delete paths from the set meanwhile.
func (l *entryList) onPaths(paths map[*path]bool) iter.Seq[entry] {
	isSelected := func(p *path) bool { return paths[p] }
	return func(yield func(entry) bool) {
		head, blocks := l.head, slices.Clone(l.blocks) // the caller may call at
		for i := range head {
			if paths[head[i].path] && !yield(head[i].entry) {
				return
			}
		}
		for i := 0; i < len(blocks) && len(paths) > 0; i++ {
			if !slices.ContainsFunc(blocks[i].paths, isSelected) {
				continue
			}
			for e := range blocks[i].all {
				if paths[e.path] && !yield(e) {
					return
				}
			}
		}
	}
}

// after returns the entries from a position on, for reading. It decodes at most one block.
func (l *entryList) after(position int) *entryList {
	position = min(position, l.count)
	rest := &entryList{blocks: l.blocks, count: l.count - position}
	if position < len(l.head) {
		rest.head = l.head[position:]
		return rest
	}

	position -= len(l.head)
	for len(rest.blocks) > 0 && position > 0 {
		first := rest.blocks[0]
		rest.blocks = rest.blocks[1:]
		if position < first.count {
			for e := range first.all {
				rest.head = append(rest.head, slot{entry: e})
			}
			rest.head = rest.head[position:]
		}
		position -= first.count
	}
	return rest
}

// remove deletes the entries with some orders. Both must be sorted by order.
func (l *entryList) remove(orders []uint64) {
	takeIfNext := func(e entry) bool {
		isNext := len(orders) > 0 && orders[0] == e.order
		if isNext {
			orders = orders[1:]
			l.count--
		}
		return isNext
	}
	l.head = slices.DeleteFunc(l.head, func(s slot) bool { return takeIfNext(s.entry) })
	for i := 0; i < len(l.blocks) && len(orders) > 0; i++ {
		if l.blocks[i].last.order < orders[0] {
			continue
		}
		kept := &block{}
		for e := range l.blocks[i].all {
			if !takeIfNext(e) {
				kept.push(e)
			}
		}
		l.blocks[i] = kept
	}
	l.blocks = slices.DeleteFunc(l.blocks, func(b *block) bool { return b.count == 0 })
}

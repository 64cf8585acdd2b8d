package amqp

import (
	"slices"
	"sort"

	"warren/mq"
)

// unackedKept is the largest capacity that an empty unackedSet retains.
const unackedKept = 1024

// unackedSet holds a channel's unacknowledged deliveries by delivery tag. Tags only increase and most
// settlements cover the oldest, so it is a slice in tag order that shrinks from the front. It is guarded by
// writeQueue.mu.
type unackedSet struct {
	entries []unackedEntry // [head:] in use
	head    int
	removed int // entries in [head:] that were settled out of order
	// counted is the number of remaining entries that were delivered to consumers. The channel-wide prefetch
	// limit applies to these.
	counted int
	// byConsumer is counted per consumer. It is nil until countFor is called.
	byConsumer map[mq.ConsumerID]int
	marked     []uint64 // tags marked by mark, until removeMarked or unmark
	// markedBelow is a tag below which no entry is live. A transaction leaves its settlements marked, and the
	// next settlement with multiple must not scan them again.
	markedBelow uint64
	// recalled is the highest tag that the broker recalled. A tag up to it that is not outstanding may have
	// been recalled, so settling it is not an error.
	recalled uint64
}

type unackedEntry struct {
	tag     uint64
	held    mq.Held
	counted bool
	state   unackedState
}

type unackedState uint8

const (
	stateLive   unackedState = iota
	stateMarked              // settled by the client, but not yet passed to the broker
	stateRemoved
)

func (u *unackedSet) push(tag uint64, h mq.Held, counted bool) {
	if u.head > 64 && u.head > len(u.entries)/2 {
		u.entries = append(u.entries[:0], u.entries[u.head:]...)
		u.head = 0
	}
	u.entries = append(u.entries, unackedEntry{tag: tag, held: h, counted: counted})
	if counted {
		u.count(h.Consumer, 1)
	}
}

func (u *unackedSet) count(c mq.ConsumerID, n int) {
	u.counted += n
	if u.byConsumer == nil {
		return
	}
	if u.byConsumer[c] += n; u.byConsumer[c] == 0 {
		delete(u.byConsumer, c)
	}
}

// find returns the index of tag. Tags are consecutive except around no-ack deliveries, so it tries the direct
// offset before a binary search.
func (u *unackedSet) find(tag uint64) (int, bool) {
	if u.head == len(u.entries) || tag < u.entries[u.head].tag {
		return 0, false
	}
	if at := tag - u.entries[u.head].tag; at < uint64(len(u.entries)-u.head) && u.entries[u.head+int(at)].tag == tag {
		return u.head + int(at), true
	}
	at := u.head + sort.Search(len(u.entries)-u.head, func(i int) bool { return u.entries[u.head+i].tag >= tag })
	return at, at < len(u.entries) && u.entries[at].tag == tag
}

// mark marks the entries that a settlement covers (all of them for tag 0 with multiple) and appends them to
// dst. It returns false if tag is not outstanding.
func (u *unackedSet) mark(tag uint64, multiple bool, dst []mq.Held) ([]mq.Held, bool) {
	first, last := u.head, len(u.entries)-1
	if tag != 0 || !multiple {
		at, ok := u.find(tag)
		switch {
		case ok && u.entries[at].state == stateLive:
			last = at
		case tag == 0 || tag > u.recalled || ok && u.entries[at].state == stateMarked:
			return dst, false
		default: // tag may have been recalled; multiple still covers the earlier entries
			last = at - 1
		}
		if !multiple {
			first = at
		}
	}
	if multiple && first <= last {
		if u.markedBelow > u.entries[first].tag {
			first, _ = u.find(u.markedBelow)
		}
		u.markedBelow = max(u.markedBelow, u.entries[last].tag+1)
	}
	for i := first; i <= last; i++ {
		if e := &u.entries[i]; e.state == stateLive {
			e.state = stateMarked
			u.marked = append(u.marked, e.tag)
			dst = append(dst, e.held)
		}
	}
	return dst, true
}

// removeMarked removes the n most recently marked entries, after the broker has accepted them.
func (u *unackedSet) removeMarked(n int) {
	from := max(len(u.marked)-n, 0)
	for _, tag := range u.marked[from:] {
		at, ok := u.find(tag)
		if !ok {
			continue
		}
		u.removeAt(at)
	}
	u.marked = u.marked[:from]
	u.compact()
}

func (u *unackedSet) removeAt(at int) {
	e := &u.entries[at]
	e.state = stateRemoved
	u.removed++
	if e.counted {
		u.count(e.held.Consumer, -1)
	}
	for u.head < len(u.entries) && u.entries[u.head].state == stateRemoved {
		u.head++
		u.removed--
	}
}

// compact frees the memory of removed entries.
func (u *unackedSet) compact() {
	if u.head == len(u.entries) {
		u.entries, u.head = u.entries[:0], 0
		if cap(u.entries) > unackedKept {
			u.entries, u.marked = nil, nil
		}
		return
	}
	if u.removed > 64 && u.removed > (len(u.entries)-u.head)/2 {
		live := slices.DeleteFunc(u.entries[u.head:], func(e unackedEntry) bool { return e.state == stateRemoved })
		u.entries, u.removed = u.entries[:u.head+len(live)], 0
	}
}

// recall removes the live entries of consumer c whose seq is in the sorted seqs, and returns their tags.
func (u *unackedSet) recall(c mq.ConsumerID, seqs []mq.Seq) (tags []uint64) {
	for at := u.head; at < len(u.entries) && len(tags) < len(seqs); at++ {
		e := &u.entries[at]
		if e.state != stateLive || e.held.Consumer != c {
			continue
		}
		if _, found := slices.BinarySearch(seqs, e.held.Seq); found {
			u.recalled = max(u.recalled, e.tag)
			tags = append(tags, e.tag)
			u.removeAt(at)
		}
	}
	u.compact()
	return tags
}

// unmark makes the marked entries outstanding again, for tx.rollback.
func (u *unackedSet) unmark() {
	for _, tag := range u.marked {
		if at, ok := u.find(tag); ok {
			u.entries[at].state = stateLive
		}
	}
	u.marked, u.markedBelow = u.marked[:0], 0
}

// countFor returns the number of counted entries of consumer c.
func (u *unackedSet) countFor(c mq.ConsumerID) int {
	if u.byConsumer == nil {
		u.byConsumer = map[mq.ConsumerID]int{}
		for _, e := range u.entries[u.head:] {
			if e.counted && e.state != stateRemoved {
				u.byConsumer[e.held.Consumer]++
			}
		}
	}
	return u.byConsumer[c]
}

// drain empties u and returns all its entries, marked or not, oldest first.
func (u *unackedSet) drain() []mq.Held {
	var held []mq.Held
	for _, e := range u.entries[u.head:] {
		if e.state != stateRemoved {
			held = append(held, e.held)
		}
	}
	*u = unackedSet{}
	return held
}

func (u *unackedSet) empty() bool { return u.head == len(u.entries) }

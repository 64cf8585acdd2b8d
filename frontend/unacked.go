package frontend

import (
	"iter"
	"slices"
	"sort"

	"warren/internal/ordered"
	"warren/mq"
)

// emptyUnackedCapMax is the largest capacity that an empty UnackedSet retains.
const emptyUnackedCapMax = 1024

// UnackedSet holds unacknowledged deliveries by delivery tag, each with a protocol-specific value V. Tags
// only increase and most settlements cover the oldest, so it is a slice in tag order that shrinks from the
// front. The zero value is empty. The lock of the connection's WriteQueue guards it.
type UnackedSet[V any] struct {
	entries      []unackedEntry[V] // [head:] in use
	head         int
	removedCount int // entries in [head:] that were settled out of order
	// prefetchCount is the number of remaining entries that were delivered to consumers. A shared prefetch
	// limit applies to these.
	prefetchCount int
	// prefetchByConsumer breaks down prefetchCount by consumer. It is nil until CountFor is called.
	prefetchByConsumer map[mq.ConsumerID]int
	markedTags         []uint64 // tags marked by Mark, until RemoveMarked or Unmark
	// minLiveTag is a lower bound on the tags of live entries. A transaction leaves its settlements marked,
	// and the next settlement with multiple must not scan them again.
	minLiveTag uint64
	// maxRevokedTag is the highest tag that the broker revoked (requeued after a consumer timeout). An
	// unknown tag up to it may have been revoked, so settling that tag is not an error.
	maxRevokedTag uint64
	// atomicRevoked bounds the revoked tags of queues with atomic transactions. It is zero if there are none.
	atomicRevoked struct{ min, max uint64 }
	revoked       ordered.Map[uint64, revokedEntry[V]] // by tag, until the client settles them
}

type unackedEntry[V any] struct {
	value             V // first, because Go pads a zero-size last field
	tag               uint64
	held              mq.Held
	countsForPrefetch bool
	state             unackedState
}

type unackedState uint8

const (
	stateLive   unackedState = iota
	stateMarked              // settled by the client, but not yet passed to the broker
	stateRemoved
)

// Add appends a delivery. Its tag must be higher than all earlier ones. If countsForPrefetch is set, the
// delivery counts toward a shared prefetch limit; see PrefetchCount.
func (u *UnackedSet[V]) Add(tag uint64, h mq.Held, countsForPrefetch bool, value V) {
	if len(u.entries) == cap(u.entries) && u.head > len(u.entries)/8 { // reuse the settled entries instead of growing
		u.entries = append(u.entries[:0], u.entries[u.head:]...)
		u.head = 0
	}
	u.entries = append(u.entries, unackedEntry[V]{value: value, tag: tag, held: h, countsForPrefetch: countsForPrefetch})
	if countsForPrefetch {
		u.addPrefetchCount(h.Consumer, 1)
	}
}

func (u *UnackedSet[V]) addPrefetchCount(c mq.ConsumerID, n int) {
	u.prefetchCount += n
	if u.prefetchByConsumer == nil {
		return
	}
	if u.prefetchByConsumer[c] += n; u.prefetchByConsumer[c] == 0 {
		delete(u.prefetchByConsumer, c)
	}
}

// find returns the index of tag. Tags are consecutive except around no-ack deliveries, so it tries the direct
// offset before a binary search.
func (u *UnackedSet[V]) find(tag uint64) (int, bool) {
	if u.head == len(u.entries) || tag < u.entries[u.head].tag {
		return 0, false
	}
	if at := tag - u.entries[u.head].tag; at < uint64(len(u.entries)-u.head) && u.entries[u.head+int(at)].tag == tag {
		return u.head + int(at), true
	}
	at := u.head + sort.Search(len(u.entries)-u.head, func(i int) bool { return u.entries[u.head+i].tag >= tag })
	return at, at < len(u.entries) && u.entries[at].tag == tag
}

// Get returns the value of a delivery that is neither settled nor marked.
func (u *UnackedSet[V]) Get(tag uint64) (value V, ok bool) {
	if at, ok := u.find(tag); ok && u.entries[at].state == stateLive {
		return u.entries[at].value, true
	}
	return value, false
}

// Take removes a delivery and appends it to dst. It ignores a tag that Get does not find.
func (u *UnackedSet[V]) Take(tag uint64, dst []mq.Held) []mq.Held {
	if at, ok := u.find(tag); ok && u.entries[at].state == stateLive {
		dst = append(dst, u.entries[at].held)
		u.removeAt(at)
		u.compact()
	}
	return dst
}

// TakeFunc calls take for each delivery from first to last that is neither settled nor marked, in order, and
// removes those for which it returns true. Its cost does not depend on how many tags in the range are unused.
func (u *UnackedSet[V]) TakeFunc(first, last uint64, take func(tag uint64, h mq.Held, value V) bool) {
	at, _ := u.find(first)
	for at = max(at, u.head); at < len(u.entries) && u.entries[at].tag <= last; at++ {
		if e := &u.entries[at]; e.state == stateLive && take(e.tag, e.held, e.value) {
			u.removeAt(at)
		}
	}
	u.compact()
}

// Held iterates over the deliveries from first to last that are neither settled nor marked.
func (u *UnackedSet[V]) Held(first, last uint64) iter.Seq[mq.Held] {
	return func(yield func(mq.Held) bool) {
		at, _ := u.find(first)
		for at = max(at, u.head); at < len(u.entries) && u.entries[at].tag <= last; at++ {
			if u.entries[at].state == stateLive && !yield(u.entries[at].held) {
				return
			}
		}
	}
}

// Mark marks the entries that a settlement covers (all of them for tag 0 with multiple) and appends them to
// dst. It returns false if tag is not outstanding.
func (u *UnackedSet[V]) Mark(tag uint64, multiple bool, dst []mq.Held) ([]mq.Held, bool) {
	first, last := u.head, len(u.entries)-1
	if tag != 0 || !multiple {
		at, ok := u.find(tag)
		switch {
		case ok && u.entries[at].state == stateLive:
			last = at
		case !u.MayBeRevoked(tag) || ok && u.entries[at].state == stateMarked:
			return dst, false
		default: // tag may have been revoked; multiple still covers the earlier entries
			last = at - 1
		}
		if !multiple {
			first = at
		}
	}
	if multiple && first <= last {
		if u.minLiveTag > u.entries[first].tag {
			first, _ = u.find(u.minLiveTag)
		}
		u.minLiveTag = max(u.minLiveTag, u.entries[last].tag+1)
	}
	for i := first; i <= last; i++ {
		if e := &u.entries[i]; e.state == stateLive {
			e.state = stateMarked
			u.markedTags = append(u.markedTags, e.tag)
			dst = append(dst, e.held)
		}
	}
	return dst, true
}

// RemoveMarked removes the n most recently marked entries, after the broker has accepted them.
func (u *UnackedSet[V]) RemoveMarked(n int) {
	from := max(len(u.markedTags)-n, 0)
	for _, tag := range u.markedTags[from:] {
		at, ok := u.find(tag)
		if !ok {
			continue
		}
		u.removeAt(at)
	}
	u.markedTags = u.markedTags[:from]
	u.compact()
}

func (u *UnackedSet[V]) removeAt(at int) {
	e := &u.entries[at]
	var zero V
	e.state, e.value = stateRemoved, zero
	u.removedCount++
	if e.countsForPrefetch {
		u.addPrefetchCount(e.held.Consumer, -1)
	}
	for u.head < len(u.entries) && u.entries[u.head].state == stateRemoved {
		u.head++
		u.removedCount--
	}
}

// compact frees the memory of removed entries.
func (u *UnackedSet[V]) compact() {
	if u.head == len(u.entries) {
		u.entries, u.head = u.entries[:0], 0
		if cap(u.entries) > emptyUnackedCapMax {
			u.entries, u.markedTags = nil, nil
		}
		return
	}
	if u.removedCount > 64 && u.removedCount > (len(u.entries)-u.head)/2 {
		live := slices.DeleteFunc(u.entries[u.head:], func(e unackedEntry[V]) bool { return e.state == stateRemoved })
		u.entries, u.removedCount = u.entries[:u.head+len(live)], 0
	}
}

// Unmark makes the marked entries outstanding again, when a transaction is rolled back.
func (u *UnackedSet[V]) Unmark() {
	for _, tag := range u.markedTags {
		if at, ok := u.find(tag); ok {
			u.entries[at].state = stateLive
		}
	}
	u.markedTags, u.minLiveTag = u.markedTags[:0], 0
}

// CountFor returns the number of entries of consumer c that count toward a shared prefetch limit.
func (u *UnackedSet[V]) CountFor(c mq.ConsumerID) int {
	if u.prefetchByConsumer == nil {
		u.prefetchByConsumer = map[mq.ConsumerID]int{}
		for _, e := range u.entries[u.head:] {
			if e.countsForPrefetch && e.state != stateRemoved {
				u.prefetchByConsumer[e.held.Consumer]++
			}
		}
	}
	return u.prefetchByConsumer[c]
}

// Drain empties u and calls onRemove for all its entries, marked or not, oldest first.
func (u *UnackedSet[V]) Drain(onRemove func(mq.Held, V)) {
	for _, e := range u.entries[u.head:] {
		if e.state != stateRemoved {
			onRemove(e.held, e.value)
		}
	}
	*u = UnackedSet[V]{}
}

// Len returns the number of entries, marked or not.
func (u *UnackedSet[V]) Len() int { return len(u.entries) - u.head - u.removedCount }

// PrefetchCount returns the number of entries, marked or not, that count toward a shared prefetch limit.
func (u *UnackedSet[V]) PrefetchCount() int { return u.prefetchCount }

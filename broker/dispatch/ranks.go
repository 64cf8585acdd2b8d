package dispatch

import (
	"math/bits"

	"warren/mq"
)

// Messages of a priority queue are ordered by rank (0 first), then by seq. Each rank keeps its fresh
// messages, which are ready and have not been requeued, in spans (ranges of seqs), and its requeued messages
// in a heap.
//
// These structures are used only while the queue is sorted, that is, while a message outside the default rank
// is ready. Otherwise the cursor and one heap suffice, as in a queue without priorities.

// RanksMax is the maximum number of ranks.
const RanksMax = 512

// Ranks describes the ranks of a priority queue.
type Ranks struct {
	N       int    // ranks are 0..N-1; at most RanksMax
	Default uint16 // the rank that most messages are expected to have
	// Of returns the rank of a live seq. It is called for requeued messages.
	Of func(mq.Seq) uint16
}

// NewRanked is like New, for a priority queue. The caller must report messages with Enqueued.
func NewRanked(singleActive bool, r Ranks) *Queue {
	q := New(singleActive)
	q.setRanks(r)
	return q
}

func (q *Queue) setRanks(r Ranks) {
	q.ranks = &ranks{defaultRank: r.Default, defaultReturns: &q.returns, count: r.N, rankOf: r.Of}
}

// ranks sorts the ready messages of a priority queue by rank.
type ranks struct {
	defaultRank uint16
	count       int
	rankOf      func(mq.Seq) uint16
	lastSeq     mq.Seq // last seq passed to Enqueued
	sorted      bool
	lastRank    uint16                // rank of the seq most recently added to a span
	nonEmpty    [RanksMax / 64]uint64 // bitmap of the ranks that may be non-empty
	byRank      []rank                // count entries, allocated when the queue is first sorted

	defaultReturns *readyHeap // Queue.returns
}

// rank holds the ready messages of one rank while the queue is sorted. Requeued messages of the default rank
// are in Queue.returns instead.
type rank struct {
	fresh   spans // a seq in these spans is ready if it is live and not outstanding
	returns readyHeap
}

func (r *ranks) isSorted() bool { return r != nil && r.sorted }

// wasSorted reports whether the queue has ever had a ready message outside the default rank.
func (r *ranks) wasSorted() bool { return r != nil && r.byRank != nil }

// Enqueued records a new seq. Calls must be in ascending order; a known seq is ignored. Seqs of the default
// rank may be omitted until the first seq of another rank; after that every live seq must be reported.
func (q *Queue) Enqueued(seq mq.Seq, rank uint16) {
	r := q.ranks
	if r == nil || seq <= r.lastSeq {
		return
	}
	prevSeq := r.lastSeq
	r.lastSeq = seq
	if !r.sorted && rank == r.defaultRank {
		return
	}
	r.startSorting(q.cursor, prevSeq)
	r.addFresh(rank, seq, seq)
}

// startSorting makes the queue sorted: the fresh messages from cursor to last become a span of the default
// rank.
func (r *ranks) startSorting(cursor, last mq.Seq) {
	if r.sorted {
		return
	}
	if r.byRank == nil {
		r.byRank = make([]rank, r.count)
	}
	r.sorted, r.lastRank = true, r.defaultRank
	r.markNonEmpty(r.defaultRank)
	if cursor <= last {
		r.addFresh(r.defaultRank, cursor, last)
	}
}

// addFresh adds fresh seqs to a rank. If the previous seqs had the same rank, it extends their span: any seqs
// in between are removed or also of that rank.
func (r *ranks) addFresh(rank uint16, first, last mq.Seq) {
	fresh := &r.byRank[rank].fresh
	if x := fresh.last(); x != nil && r.lastRank == rank {
		x.last = last
	} else {
		fresh.push(span{first, last})
	}
	r.lastRank = rank
	r.markNonEmpty(rank)
}

func (r *ranks) markNonEmpty(rank uint16) { r.nonEmpty[rank/64] |= 1 << (rank % 64) }

func (r *ranks) nextNonEmpty(from int) (rank int, ok bool) {
	for w := from / 64; w < len(r.nonEmpty); w++ {
		word := r.nonEmpty[w]
		if w == from/64 {
			word &^= 1<<(from%64) - 1
		}
		if word != 0 {
			return w*64 + bits.TrailingZeros64(word), true
		}
	}
	return 0, false
}

func (r *ranks) hasNonDefault() bool {
	others := r.nonEmpty
	others[r.defaultRank/64] &^= 1 << (r.defaultRank % 64)
	return others != [len(others)]uint64{}
}

// maybeStopSorting leaves the sorted state if only the default rank remains. The cursor moves to that rank's
// first span: all its fresh seqs are at or after it, and no seq of another rank is ready there.
func (r *ranks) maybeStopSorting(cursor *mq.Seq) {
	if r.hasNonDefault() {
		return
	}
	*cursor = r.lastSeq + 1
	def := &r.byRank[r.defaultRank]
	if x := def.fresh.first(); x != nil {
		*cursor = x.first
	}
	def.fresh.clear()
	r.sorted, r.nonEmpty = false, [len(r.nonEmpty)]uint64{}
}

func (r *ranks) heap(rank int) *readyHeap {
	if rank == int(r.defaultRank) {
		return r.defaultReturns
	}
	return &r.byRank[rank].returns
}

// heapFor returns the heap for a requeued seq. A seq outside the default rank makes the queue sorted.
func (q *Queue) heapFor(seq mq.Seq) *readyHeap {
	r := q.ranks
	if r == nil {
		return &q.returns
	}
	rank := r.rankOf(seq)
	if rank != r.defaultRank {
		r.startSorting(q.cursor, r.lastSeq)
		r.markNonEmpty(rank)
	} else if r.sorted {
		r.markNonEmpty(rank)
	}
	return q.ranks.heap(int(rank))
}

// clearReturns empties the heaps of all ranks except the default.
func (r *ranks) clearReturns() {
	if r == nil {
		return
	}
	for i := range r.byRank {
		r.byRank[i].returns.clear()
	}
}

// firstOfRank returns the next seq of one rank of a sorted queue, and whether it was requeued. Afterwards the
// rank's first span starts at its first fresh seq, if any.
func (q *Queue) firstOfRank(rank int, live Live) (seq mq.Seq, requeued, ok bool) {
	h := q.frontOfReturns(q.ranks.heap(rank), live)
	fresh, hasFresh := q.ranks.firstFresh(rank, live, &q.slots)
	if len(*h) > 0 && (!hasFresh || (*h)[0] < fresh) {
		return (*h)[0], true, true
	}
	return fresh, false, hasFresh
}

// firstFresh advances a rank's first span to a fresh seq and returns it. The skipped seqs are removed or
// outstanding, and never become fresh again.
func (r *ranks) firstFresh(rank int, live Live, slots *slotTable) (mq.Seq, bool) {
	fresh := &r.byRank[rank].fresh
	var seq mq.Seq // last result of live.Next; one lookup covers all spans that it skips
	for x := fresh.first(); x != nil; x = fresh.first() {
		if seq < x.first {
			var ok bool
			if seq, ok = live.Next(x.first); !ok {
				fresh.clear()
				break
			}
		}
		if seq > x.last {
			fresh.pop()
			continue
		}
		x.first = seq
		if slots.get(seq) == slotNone {
			return seq, true
		}
		fresh.advance()
	}
	return 0, false
}

// firstReady returns the head of the first non-empty rank at or after from.
func (q *Queue) firstReady(from int, live Live) (seq mq.Seq, rank int, requeued, ok bool) {
	r := q.ranks
	for rank, ok = r.nextNonEmpty(from); ok; rank, ok = r.nextNonEmpty(rank + 1) {
		if seq, requeued, ok = q.firstOfRank(rank, live); ok {
			return seq, rank, requeued, true
		}
		if len(r.heap(rank).skipped) == 0 {
			r.nonEmpty[rank/64] &^= 1 << (rank % 64)
		}
	}
	return 0, 0, false, false
}

// pickRanked does the work of pick while the queue is sorted. If the first message is above limit it returns
// nothing, because the high-water mark is about to be raised.
func (q *Queue) pickRanked(live Live, limit mq.Seq) (seq mq.Seq, redelivered, ok bool) {
	seq, rank, requeued, ok := q.firstReady(0, live)
	switch {
	case !ok:
	case requeued:
		seq, redelivered, ok = q.pickReturned(q.frontOfReturns(q.ranks.heap(rank), live), limit)
	case !q.mayHandOut(seq, limit):
		return 0, false, false
	default:
		q.ranks.byRank[rank].fresh.advance()
		redelivered = q.IsInherited(seq)
	}
	q.ranks.maybeStopSorting(&q.cursor)
	return seq, redelivered, ok
}

// FirstFrom returns the first ready seq of the ranks at or after from, and its rank. The seq stays ready.
func (q *Queue) FirstFrom(live Live, from int) (seq mq.Seq, rank int, ok bool) {
	if q.ranks.isSorted() {
		seq, rank, _, ok = q.firstReady(from, live)
		q.ranks.maybeStopSorting(&q.cursor)
		return seq, rank, ok
	}
	if q.ranks != nil {
		rank = int(q.ranks.defaultRank)
	}
	if from > rank {
		return 0, 0, false
	}
	seq, ok = q.First(live)
	return seq, rank, ok
}

// Trim drops removed seqs from the front of each rank. Without it, a queue without consumers would keep the
// spans of all purged messages.
func (q *Queue) Trim(live Live) {
	for rank, ok := 0, q.ranks.isSorted(); ok; rank++ {
		_, rank, ok = q.FirstFrom(live, rank)
		ok = ok && q.ranks.isSorted()
	}
}

package dispatch

import (
	"math/bits"

	"warren/mq"
)

// Messages of a priority queue are of different ranks: rank 0 comes first, and
// within a rank the lower seq. What no consumer has had is in the spans of its
// rank, what came back is in the heap of its rank.
//
// A queue pays for this only while it is sorted: while something else than
// messages of the usual rank is ready. Before that, and again after it, the
// cursor and one heap say what is ready, as in a queue without priorities.

// RanksMax is how many ranks there can be.
const RanksMax = 256

// Ranks says how the messages of a priority queue differ.
type Ranks struct {
	N     int   // ranks are 0..N-1; at most RanksMax
	Usual uint8 // the rank that most messages are expected to have
	// Of returns the rank of a live seq. It is asked for what comes back.
	Of func(mq.Seq) uint8
}

// NewRanked is New for messages of several ranks, which Enqueued has to hear of.
func NewRanked(singleActive bool, r Ranks) *Queue {
	q := New(singleActive)
	q.ranks = &ranks{defaultRank: r.Usual, defaultReturns: &q.returns, n: r.N, of: r.Of}
	return q
}

// ranks sorts the ready messages of a priority queue by rank.
type ranks struct {
	defaultRank uint8
	n           int
	of          func(mq.Seq) uint8
	last        mq.Seq // the last one that Enqueued has heard of
	sorted      bool
	latest      uint8                 // rank of the seq that was put into a span last
	busy        [RanksMax / 64]uint64 // ranks that have something in by, which may be gone
	by          []rank                // n of them, made when the queue is sorted for the first time

	defaultReturns *returns // Queue.returns
}

// Rank is what is ready of one rank while the queue is sorted. What came back
// of the usual rank is in Queue.returns instead.
type rank struct {
	fresh   spans // a live seq in it is ready if it is not outstanding
	returns returns
}

func (r *ranks) isSorted() bool { return r != nil && r.sorted }

// Enqueued hears that seq is in the queue, after all seqs before it. What is
// not named before the first one of another rank is of the usual rank; after
// it every live seq is named. A seq that is known already is ignored.
func (q *Queue) Enqueued(seq mq.Seq, rank uint8) {
	r := q.ranks
	if r == nil || seq <= r.last {
		return
	}
	before := r.last
	r.last = seq
	if !r.sorted && rank == r.defaultRank {
		return
	}
	r.sort(q.cursor, before)
	r.put(rank, seq, seq)
}

// sort makes the queue sorted: the fresh messages from cursor to last become a span of the usual rank.
func (r *ranks) sort(cursor, last mq.Seq) {
	if r.sorted {
		return
	}
	if r.by == nil {
		r.by = make([]rank, r.n)
	}
	r.sorted, r.latest = true, r.defaultRank
	r.markBusy(r.defaultRank)
	if cursor <= last {
		r.put(r.defaultRank, cursor, last)
	}
}

// put adds fresh seqs to a rank. If the latest were of the same rank, those
// between are gone, or were of it too: they need no span of their own.
func (r *ranks) put(rank uint8, first, last mq.Seq) {
	fresh := &r.by[rank].fresh
	if x := fresh.last(); x != nil && r.latest == rank {
		x.last = last
	} else {
		fresh.push(span{first, last})
	}
	r.latest = rank
	r.markBusy(rank)
}

func (r *ranks) markBusy(rank uint8) { r.busy[rank/64] |= 1 << (rank % 64) }

// next returns the first rank at or after from that may have something.
func (r *ranks) next(from int) (rank int, ok bool) {
	for w := from / 64; w < len(r.busy); w++ {
		word := r.busy[w]
		if w == from/64 {
			word &^= 1<<(from%64) - 1
		}
		if word != 0 {
			return w*64 + bits.TrailingZeros64(word), true
		}
	}
	return 0, false
}

// hasNonDefault reports whether another rank than the usual may have something.
func (r *ranks) hasNonDefault() bool {
	busy := r.busy
	busy[r.defaultRank/64] &^= 1 << (r.defaultRank % 64)
	return busy != [len(busy)]uint64{}
}

// unsort ends being sorted when nothing but the usual rank is left. All that
// is ready of it and did not come back is at or after its first span, and
// nothing of another rank is ready there.
func (r *ranks) unsort(cursor *mq.Seq) {
	if r.hasNonDefault() {
		return
	}
	*cursor = r.last + 1
	def := &r.by[r.defaultRank]
	if x := def.fresh.first(); x != nil {
		*cursor = x.first
	}
	def.fresh.clear()
	r.sorted, r.busy = false, [len(r.busy)]uint64{}
}

// heap returns the returned messages of a rank.
func (r *ranks) heap(rank int) *returns {
	if rank == int(r.defaultRank) {
		return r.defaultReturns
	}
	return &r.by[rank].returns
}

// heapFor is where a seq goes that comes back. One of another rank than the
// usual makes the queue sorted.
func (q *Queue) heapFor(seq mq.Seq) *returns {
	r := q.ranks
	if r == nil {
		return &q.returns
	}
	rank := r.of(seq)
	if rank != r.defaultRank {
		r.sort(q.cursor, r.last)
		r.markBusy(rank)
	} else if r.sorted {
		r.markBusy(rank)
	}
	return q.ranks.heap(int(rank))
}

// clearReturns empties the heaps of all ranks but the usual.
func (r *ranks) clearReturns() {
	if r == nil {
		return
	}
	for i := range r.by {
		r.by[i].returns = r.by[i].returns[:0]
	}
}

// head returns what comes next of one rank of a sorted queue, and whether it
// came back. The first span begins with the fresh one, if there is any.
func (q *Queue) head(rank int, live Live) (seq mq.Seq, requeued, ok bool) {
	h := q.ranks.heap(rank)
	q.trimReturns(h, live)
	fresh, any := q.ranks.firstFresh(rank, live, &q.out)
	if len(*h) > 0 && (!any || (*h)[0] < fresh) {
		return (*h)[0], true, true
	}
	return fresh, false, any
}

// firstFresh makes the first span of a rank begin with a seq that is fresh. What
// it passes is gone, or outstanding: that does not become fresh again.
func (r *ranks) firstFresh(rank int, live Live, out *outstanding) (mq.Seq, bool) {
	fresh := &r.by[rank].fresh
	var seq mq.Seq // the last that live has named: one search serves all the spans that it passed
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
		if x.first = seq; out.get(seq) == none {
			return seq, true
		}
		fresh.advance()
	}
	return 0, false
}

// firstReady finds the first rank at or after from that has something ready.
func (q *Queue) firstReady(from int, live Live) (seq mq.Seq, rank int, requeued, ok bool) {
	r := q.ranks
	for rank, ok = r.next(from); ok; rank, ok = r.next(rank + 1) {
		if seq, requeued, ok = q.head(rank, live); ok {
			return seq, rank, requeued, true
		}
		r.busy[rank/64] &^= 1 << (rank % 64)
	}
	return 0, 0, false, false
}

// pickRanked is pick for a sorted queue. What comes first and may not be
// handed out yet is waited for, as the mark is on its way.
func (q *Queue) pickRanked(live Live, limit mq.Seq) (seq mq.Seq, redelivered, ok bool) {
	seq, rank, requeued, ok := q.firstReady(0, live)
	switch {
	case !ok:
	case requeued:
		seq, redelivered, ok = q.pickReturned(q.ranks.heap(rank), limit)
	case seq > limit:
		return 0, false, false
	default:
		q.ranks.by[rank].fresh.advance()
		redelivered = seq <= q.opened
	}
	q.ranks.unsort(&q.cursor)
	return seq, redelivered, ok
}

// FirstFrom returns what comes first of the ranks at or after from, and its
// rank. It stays ready.
func (q *Queue) FirstFrom(live Live, from int) (seq mq.Seq, rank int, ok bool) {
	if q.ranks.isSorted() {
		seq, rank, _, ok = q.firstReady(from, live)
		q.ranks.unsort(&q.cursor)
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

// Trim lets go of what is at the front of the ranks and gone: a queue that
// nobody takes from would remember all that was purged from it.
func (q *Queue) Trim(live Live) {
	for rank, ok := 0, q.ranks.isSorted(); ok; rank++ {
		_, rank, ok = q.FirstFrom(live, rank)
		ok = ok && q.ranks.isSorted()
	}
}

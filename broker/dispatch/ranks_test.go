package dispatch

import (
	"cmp"
	"math"
	"slices"
	"testing"
	"unsafe"

	"pgregory.net/rapid"

	"warren/mq"
)

// rankedQueue is a priority queue together with its messages.
type rankedQueue struct {
	*Queue
	live *liveSet
	rank []uint16 // by seq
}

// newRanked returns a queue with messages of the given ranks, starting at seq 1. It has ten ranks; 5 is the
// default.
func newRanked(ranks ...uint16) *rankedQueue {
	r := &rankedQueue{live: newLiveSet(0), rank: []uint16{0}}
	r.Queue = NewRanked(false, Ranks{N: 10, Default: 5, Of: func(seq mq.Seq) uint16 { return r.rank[seq] }})
	r.publish(ranks...)
	return r
}

func (r *rankedQueue) publish(ranks ...uint16) {
	for _, rank := range ranks {
		r.live.last++
		r.rank = append(r.rank, rank)
		r.Enqueued(r.live.last, rank)
	}
}

func TestOrderByRankThenSeq(t *testing.T) {
	for _, c := range []struct {
		name  string
		ranks []uint16
		want  []mq.Seq
	}{
		{"default rank only", []uint16{5, 5, 5}, []mq.Seq{1, 2, 3}},
		{"no default rank", []uint16{9, 0, 9, 0}, []mq.Seq{2, 4, 1, 3}},
		{"one high-priority message", []uint16{5, 5, 1, 5}, []mq.Seq{3, 1, 2, 4}},
		{"one low-priority message", []uint16{5, 7, 5, 5}, []mq.Seq{1, 3, 4, 2}},
		{"all mixed", []uint16{3, 5, 2, 5, 2, 9}, []mq.Seq{3, 5, 1, 2, 4, 6}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRanked(c.ranks...)
			attach(t, r.Queue, Consumer{Key: key(1, 1)})
			all := drain(r.Queue, r.live, noLimit)
			wantSeqs(t, "order", all, c.want...)
			for _, d := range all {
				if d.redelivered {
					t.Errorf("%d is flagged as redelivered", d.seq)
				}
			}
			if r.ranks.isSorted() {
				t.Error("still sorted, though nothing is ready")
			}
		})
	}
}

func TestTakeOrdersByRank(t *testing.T) {
	r := newRanked(5, 6, 4)
	for _, want := range []mq.Seq{3, 1, 2} {
		if seq, redelivered, ok := r.Take(r.live, noLimit, key(1, 0), false); !ok || seq != want || redelivered {
			t.Fatalf("got %d, %v, %v; want %d", seq, redelivered, ok, want)
		}
	}
}

func TestReturnKeepsPositionInRank(t *testing.T) {
	r := newRanked(5, 2, 5, 2, 5)
	k := key(1, 1)
	attach(t, r.Queue, Consumer{Key: k, Prefetch: 3})
	wantSeqs(t, "the first three", drain(r.Queue, r.live, noLimit), 2, 4, 1)
	r.publish(2, 1)
	r.Return(k, []mq.Seq{1, 2, 4})
	redeliveries := drain(r.Queue, r.live, noLimit)
	wantSeqs(t, "higher priority, then returned", redeliveries, 7, 2, 4)
	if redeliveries[0].redelivered || !redeliveries[1].redelivered || !redeliveries[2].redelivered {
		t.Errorf("deliveries = %v, want all but the first redelivered", redeliveries)
	}
	r.live.settle(r.Queue, 7, 2, 4)
	rest := drain(r.Queue, r.live, noLimit)
	wantSeqs(t, "the rest", rest, 6, 1, 3)
	if rest[0].redelivered || !rest[1].redelivered || rest[2].redelivered {
		t.Errorf("deliveries = %v, want only the second redelivered", rest)
	}
}

func TestNewLeaderFlagsRedeliveredUpToMark(t *testing.T) {
	r := newRanked(5, 1, 5, 1, 5)
	r.InheritHighWater(3)
	attach(t, r.Queue, Consumer{Key: key(1, 1)})
	for _, d := range drain(r.Queue, r.live, noLimit) {
		if d.redelivered != (d.seq <= 3) {
			t.Errorf("seq %d: redelivered = %v, want true only up to seq 3", d.seq, d.redelivered)
		}
	}
}

func TestRankedHeadWaitsForMark(t *testing.T) {
	r := newRanked(5, 5, 1)
	attach(t, r.Queue, Consumer{Key: key(1, 1), Prefetch: 10})
	wantSeqs(t, "head is above the limit", drain(r.Queue, r.live, 2))
	if !r.Covers(r.WantedMarks(r.live, 3, 1), 3) {
		t.Error("the marks for one delivery do not cover the head")
	}
	wantSeqs(t, "all", drain(r.Queue, r.live, 3), 3, 1, 2)
}

func TestClaimKeepsRank(t *testing.T) {
	r := newRanked(5, 1, 5, 1, 8)
	a, b := key(1, 1), key(2, 1)
	attach(t, r.Queue, Consumer{Key: a}, Consumer{Key: b})
	if n := r.Claim(a, []mq.Seq{4, 5, 1, 99}, r.live); n != 3 {
		t.Fatalf("Claim = %d, want 3", n)
	}
	wantSeqs(t, "unclaimed messages", drain(r.Queue, r.live, noLimit), 2, 3)
	r.Reconcile(a, []mq.Seq{5})
	wantSeqs(t, "after Reconcile", drain(r.Queue, r.live, noLimit), 2, 4, 1)
	r.DropIncarnation(1)
	r.DropIncarnation(2)
	attach(t, r.Queue, Consumer{Key: key(3, 1)})
	wantSeqs(t, "all", drain(r.Queue, r.live, noLimit), 2, 4, 1, 3, 5)
}

func TestFirstFrom(t *testing.T) {
	r := newRanked(5, 1, 5, 8, 1)
	heads := func() (all []mq.Seq) {
		for from := 0; ; {
			seq, rank, ok := r.FirstFrom(r.live, from)
			if !ok {
				return all
			}
			all = append(all, seq)
			from = rank + 1
		}
	}
	if got := heads(); !slices.Equal(got, []mq.Seq{2, 1, 4}) {
		t.Errorf("heads = %v, want [2 1 4]", got)
	}
	r.Withdraw(2)
	r.Withdraw(4)
	if got := heads(); !slices.Equal(got, []mq.Seq{5, 1}) {
		t.Errorf("heads = %v, want [5 1]", got)
	}
	r.Withdraw(5)
	if got := heads(); !slices.Equal(got, []mq.Seq{1}) || r.ranks.isSorted() {
		t.Errorf("heads = %v, sorted = %v, want [1], false", got, r.ranks.isSorted())
	}
}

func TestTrimDropsPurgedSpans(t *testing.T) {
	r := newRanked()
	for range 100 {
		from := r.live.last + 1
		for range 100 {
			r.publish(1, 5, 8)
		}
		for seq := from; seq <= r.live.last; seq++ {
			r.live.removed[seq] = true
		}
		r.Settled(from, r.live.last)
		r.Trim(r.live)
	}
	if r.ranks.isSorted() {
		t.Error("an empty queue is sorted")
	}
	for i := range r.ranks.byRank {
		if fresh := &r.ranks.byRank[i].fresh; fresh.first() != nil {
			t.Errorf("rank %d still has span %v", i, *fresh.first())
		}
	}
}

func TestSpanMemoryPerMessage(t *testing.T) {
	if unsafe.Sizeof(span{}) != 16 {
		t.Errorf("a span has %d bytes, want 16", unsafe.Sizeof(span{}))
	}
	r := newRanked()
	const n = 30_000
	for i := range n {
		r.publish(uint16(i % 3))
	}
	capacity := 0
	for i := range r.ranks.byRank {
		for _, b := range r.ranks.byRank[i].fresh.blocks {
			capacity += cap(b)
		}
	}
	if capacity > n+3*blockSpans {
		t.Errorf("capacity = %d spans for %d messages, want about one span per message", capacity, n)
	}
}

func TestDefaultRankAllocatesNoRanks(t *testing.T) {
	r := newRanked()
	r.publish(slices.Repeat([]uint16{5}, 1000)...)
	if r.ranks.byRank != nil {
		t.Error("ranks allocated for default-rank messages")
	}
}

func TestRankedNextDoesNotAllocate(t *testing.T) {
	q := NewRanked(false, Ranks{N: 10, Default: 5, Of: func(seq mq.Seq) uint16 { return uint16(seq % 10) }})
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 10})
	live := &liveRange{}
	step := func() {
		for range 10 {
			live.last++
			q.Enqueued(live.last, uint16(live.last%10))
		}
		for range 10 {
			seq, k, _, _, ok := q.Next(live, noLimit)
			if !ok {
				t.Fatal("no delivery")
			}
			q.AddLinkCredit(k, 1, 0)
			q.Settled(seq, seq)
		}
	}
	for range 5000 {
		step()
	}
	if got := testing.AllocsPerRun(10_000, step); got != 0 {
		t.Errorf("%v allocations, want 0", got)
	}
}

func TestRankedNoLossOrDuplicate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := newRanked(rapid.SliceOfN(rapid.Uint16Range(0, 9), 0, 100).Draw(t, "ranks")...)
		limit := mq.Seq(rapid.IntRange(0, 120).Draw(t, "limit"))
		consumed := map[mq.Seq]int{}
		for i := range rapid.IntRange(1, 3).Draw(t, "consumers") {
			attach(t, r.Queue, Consumer{Key: key(1, i), Prefetch: uint32(rapid.IntRange(0, 5).Draw(t, "prefetch"))})
		}
		for range rapid.IntRange(0, 10).Draw(t, "rounds") {
			for _, d := range drain(r.Queue, r.live, limit) {
				switch rapid.IntRange(0, 2).Draw(t, "outcome") {
				case 0:
					r.Return(d.k, []mq.Seq{d.seq})
				case 1:
					consumed[d.seq]++
					r.live.settle(r.Queue, d.seq)
				}
			}
			r.publish(rapid.SliceOfN(rapid.Uint16Range(0, 9), 0, 20).Draw(t, "more")...)
		}
		r.DropIncarnation(1)
		attach(t, r.Queue, Consumer{Key: key(2, 1)})
		rest := seqsOf(drain(r.Queue, r.live, math.MaxUint64))
		if !slices.IsSortedFunc(rest, func(a, b mq.Seq) int {
			return cmp.Or(cmp.Compare(r.rank[a], r.rank[b]), cmp.Compare(a, b))
		}) {
			t.Fatalf("out of order: %v", rest)
		}
		for _, seq := range rest {
			consumed[seq]++
		}
		for seq := mq.Seq(1); seq <= r.live.last; seq++ {
			if consumed[seq] != 1 {
				t.Fatalf("%d was consumed %d times, want 1", seq, consumed[seq])
			}
		}
	})
}

func BenchmarkRanked(b *testing.B) {
	q := NewRanked(false, Ranks{N: 32, Default: 27, Of: func(mq.Seq) uint16 { return 27 }})
	_ = q.Attach(Consumer{Key: key(1, 1)})
	k, i := key(1, 1), mq.Seq(0)
	b.ReportAllocs()
	for b.Loop() {
		i++
		q.Enqueued(i, uint16(i%4))
		if _, _, _, _, ok := q.Next(allLive, noLimit); !ok {
			b.Fatal("no delivery")
		}
		q.AddLinkCredit(k, 1, 0)
		q.Settled(i, i)
	}
}

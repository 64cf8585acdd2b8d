package dispatch

import (
	"errors"
	"math"
	"slices"
	"testing"

	"warren/mq"
)

// liveSet is a Live that contains the seqs up to last, except the removed ones.
type liveSet struct {
	last    mq.Seq
	removed map[mq.Seq]bool
}

func newLiveSet(n int) *liveSet { return &liveSet{last: mq.Seq(n), removed: map[mq.Seq]bool{}} }

func (l *liveSet) Next(from mq.Seq) (mq.Seq, bool) {
	for seq := max(from, 1); seq <= l.last; seq++ {
		if !l.removed[seq] {
			return seq, true
		}
	}
	return 0, false
}

// settle removes a message as a committed settlement does.
func (l *liveSet) settle(q *Queue, seqs ...mq.Seq) {
	for _, seq := range seqs {
		l.removed[seq] = true
		q.Settled(seq, seq)
	}
}

const noLimit = mq.Seq(math.MaxUint64)

func key(incarnation, consumer int) Key {
	return Key{mq.IncarnationID(incarnation), mq.ConsumerID(consumer)}
}

// fataler is the common subset of *testing.T and *rapid.T.
type fataler interface {
	Helper()
	Fatal(args ...any)
}

func attach(t fataler, q *Queue, c ...Consumer) {
	t.Helper()
	for _, c := range c {
		if err := q.Attach(c); err != nil {
			t.Fatal(err)
		}
	}
}

type delivery struct {
	seq         mq.Seq
	k           Key
	redelivered bool
}

func drain(q *Queue, l Live, limit mq.Seq) (all []delivery) {
	for {
		seq, k, _, redelivered, ok := q.Next(l, limit)
		if !ok {
			return all
		}
		all = append(all, delivery{seq, k, redelivered})
	}
}

func seqsOf(all []delivery) (s []mq.Seq) {
	for _, d := range all {
		s = append(s, d.seq)
	}
	return s
}

func wantSeqs(t *testing.T, step string, all []delivery, want ...mq.Seq) {
	t.Helper()
	if got := seqsOf(all); !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", step, got, want)
	}
}

func TestRoundRobin(t *testing.T) {
	q, l := New(false), newLiveSet(7)
	attach(t, q, Consumer{Key: key(1, 1)}, Consumer{Key: key(1, 2)}, Consumer{Key: key(2, 1)})
	var order []Key
	for _, d := range drain(q, l, noLimit) {
		order = append(order, d.k)
	}
	a, b, c := key(1, 1), key(1, 2), key(2, 1)
	if want := []Key{a, b, c, a, b, c, a}; !slices.Equal(order, want) {
		t.Errorf("got %v, want %v", order, want)
	}
}

func TestPrefetchCreditReturnedOnce(t *testing.T) {
	q, l := New(false), newLiveSet(20)
	k := key(1, 1)
	attach(t, q, Consumer{Key: k, Prefetch: 3})
	wantSeqs(t, "up to prefetch", drain(q, l, noLimit), 1, 2, 3)
	q.MarkSettling(2)
	q.MarkSettling(2)
	wantSeqs(t, "MarkSettling frees one credit", drain(q, l, noLimit), 4)
	l.settle(q, 2)
	wantSeqs(t, "commit after MarkSettling frees no more credit", drain(q, l, noLimit))
	l.settle(q, 1)
	wantSeqs(t, "commit without MarkSettling frees one credit", drain(q, l, noLimit), 5)
	q.MarkSettling(3)
	q.Return(k, []mq.Seq{3})
	wantSeqs(t, "returned while settling", drain(q, l, noLimit), 3)
	q.MarkSettling(999)
	l.settle(q, 15, 16)
	wantSeqs(t, "settling unheld seqs frees no credit", drain(q, l, noLimit))
	if q.Unacked() != 3 || !slices.Equal(q.HeldSeqs(), []mq.Seq{3, 4, 5}) {
		t.Errorf("held = %v, want [3 4 5]", q.HeldSeqs())
	}
}

func TestAutoAckHasNoPrefetch(t *testing.T) {
	q, l := New(false), newLiveSet(5)
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 1, NoAck: true})
	wantSeqs(t, "no-ack ignores prefetch", drain(q, l, noLimit), 1, 2, 3, 4, 5)
	if q.Unacked() != 5 {
		t.Errorf("Unacked = %d before the leader settles, want 5", q.Unacked())
	}
	q.Settled(1, 5)
	if q.Unacked() != 0 {
		t.Errorf("unacked = %d, want 0", q.Unacked())
	}
}

func TestReturnedRedeliveredInOrder(t *testing.T) {
	q, l := New(false), newLiveSet(10)
	k := key(1, 1)
	attach(t, q, Consumer{Key: k, Prefetch: 5})
	for _, d := range drain(q, l, noLimit) {
		if d.redelivered {
			t.Errorf("%d is flagged as redelivered", d.seq)
		}
	}
	q.Return(key(9, 9), []mq.Seq{1})
	q.Return(k, []mq.Seq{5, 2, 4, 77})
	l.settle(q, 4)
	l.removed[5] = true // removed without a call of Settled
	redeliveries := drain(q, l, noLimit)
	wantSeqs(t, "returned and then fresh", redeliveries, 2, 6, 7)
	if !redeliveries[0].redelivered || redeliveries[1].redelivered {
		t.Errorf("deliveries = %v, want only the first redelivered", redeliveries)
	}
}

func TestDetachRequeue(t *testing.T) {
	q, l := New(false), newLiveSet(6)
	a, b := key(1, 1), key(1, 2)
	attach(t, q, Consumer{Key: a, Prefetch: 2}, Consumer{Key: b, Prefetch: 2})
	drain(q, l, noLimit)
	if !q.Detach(a, false) || q.Detach(key(5, 5), true) {
		t.Error("Detach returned the wrong result")
	}
	if !q.IsHeld(1) || !q.IsHeld(3) {
		t.Error("a cancelled consumer's messages must stay checked out")
	}
	l.settle(q, 1)
	if q.Detach(a, true) {
		t.Error("second Detach = true, want false")
	}
	if q.IsHeld(3) {
		t.Error("seq 3 is still held after Detach with requeue")
	}
	q.DropIncarnation(1)
	if q.Unacked() != 0 || q.Consumers() != 0 || len(q.byKey) != 0 {
		t.Errorf("Unacked = %d, Consumers = %d, keys = %d; want all 0", q.Unacked(), q.Consumers(), len(q.byKey))
	}
	attach(t, q, Consumer{Key: key(2, 1)})
	wantSeqs(t, "remaining messages", drain(q, l, noLimit), 2, 3, 4, 5, 6)
}

func TestNoFreshDeliveryAboveLimit(t *testing.T) {
	q, l := New(false), newLiveSet(10)
	k := key(1, 1)
	attach(t, q, Consumer{Key: k})
	wantSeqs(t, "up to the limit", drain(q, l, 4), 1, 2, 3, 4)
	q.Return(k, []mq.Seq{2})
	wantSeqs(t, "returned message", drain(q, l, 4), 2)
	if _, _, ok := q.Take(l, 4, k, false); ok {
		t.Error("Take returned a seq above the limit")
	}
}

func TestLinkCredit(t *testing.T) {
	q, l := New(false), newLiveSet(3*LinkMessages)
	k := key(1, 1)
	attach(t, q, Consumer{Key: k})
	if n := len(drain(q, l, noLimit)); n != LinkMessages {
		t.Fatalf("got %d messages, want %d", n, LinkMessages)
	}
	q.AddLinkCredit(k, 2, 0)
	wantSeqs(t, "credit for two more messages", drain(q, l, noLimit), LinkMessages+1, LinkMessages+2)
	q.AddLinkCredit(k, 5, 0)
	q.Sent(k, LinkBytes+100, LinkBytes)
	wantSeqs(t, "no byte credit", drain(q, l, noLimit))
	q.AddLinkCredit(k, 0, 100)
	wantSeqs(t, "still no byte credit", drain(q, l, noLimit))
	q.AddLinkCredit(k, 0, 1)
	if n := len(drain(q, l, noLimit)); n != 5 {
		t.Errorf("got %d messages, want 5", n)
	}
	q.AddLinkCredit(k, math.MaxInt, math.MaxInt)
	q.AddLinkCredit(k, math.MinInt, math.MinInt)
	if n := len(drain(q, l, noLimit)); n != LinkMessages {
		t.Errorf("got %d messages, want never more than %d", n, LinkMessages)
	}
	attach(t, q, Consumer{Key: k})
	if n := len(drain(q, l, noLimit)); n != 3*LinkMessages-2*LinkMessages-7 {
		t.Errorf("got %d messages after a resume, want all remaining ones", n)
	}
	if _, _, ok := q.Take(newLiveSet(3*LinkMessages+1), noLimit, key(1, 0), false); !ok {
		t.Error("Take failed, although it needs no credit")
	}
}

func TestPriorities(t *testing.T) {
	q, l := New(false), newLiveSet(6)
	low, high := key(1, 1), key(1, 2)
	attach(t, q, Consumer{Key: low, Priority: -1}, Consumer{Key: high, Priority: 10, Prefetch: 2})
	var order []Key
	for _, d := range drain(q, l, 3) {
		order = append(order, d.k)
	}
	if want := []Key{high, high, low}; !slices.Equal(order, want) {
		t.Errorf("got %v, want %v", order, want)
	}
	l.settle(q, 1)
	if _, k, _, _, _ := q.Next(l, 4); k != high {
		t.Errorf("delivered to %v, want the high-priority consumer", k)
	}
	attach(t, q, Consumer{Key: low, Priority: 20})
	if _, k, _, _, _ := q.Next(l, 5); k != low {
		t.Errorf("delivered to %v, want the consumer with raised priority", k)
	}
}

func TestExclusive(t *testing.T) {
	q := New(false)
	a, b := Consumer{Key: key(1, 1), Exclusive: true}, Consumer{Key: key(1, 2)}
	attach(t, q, a, a)
	if err := q.Attach(b); !errors.Is(err, ErrExclusive) {
		t.Errorf("Attach after an exclusive consumer = %v, want ErrExclusive", err)
	}
	q.Detach(a.Key, true)
	attach(t, q, b)
	if err := q.Attach(a); !errors.Is(err, ErrExclusive) {
		t.Errorf("exclusive Attach to a queue in use = %v, want ErrExclusive", err)
	}
	if q.Consumers() != 1 {
		t.Errorf("%d consumers, want 1", q.Consumers())
	}
}

func TestSuspendStopsDeliveries(t *testing.T) {
	q, l := New(false), newLiveSet(10)
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 2})
	wantSeqs(t, "before the suspension", drain(q, l, 1), 1)
	q.Suspend(1, true)
	q.Suspend(1, true)
	attach(t, q, Consumer{Key: key(1, 2)})
	wantSeqs(t, "suspended", drain(q, l, noLimit))
	if !q.IsHeld(1) {
		t.Error("Suspend requeued a held message")
	}
	attach(t, q, Consumer{Key: key(2, 1), Prefetch: 1})
	wantSeqs(t, "other incarnation", drain(q, l, noLimit), 2)
	q.Suspend(1, false)
	if got := drain(q, l, noLimit); len(got) != 8 {
		t.Errorf("deliveries after the suspension = %v, want 8", got)
	}
}

func TestClaim(t *testing.T) {
	q, l := New(false), newLiveSet(20)
	l.removed[3] = true
	q.InheritHighWater(12)
	a, b := key(1, 1), key(2, 1)
	attach(t, q, Consumer{Key: a, Prefetch: 4})
	if n := q.Claim(a, []mq.Seq{5, 2, 3, 40}, l); n != 2 {
		t.Errorf("Claim = %d, want 2", n)
	}
	if n := q.Claim(b, []mq.Seq{5, 6}, l); n != 1 {
		t.Errorf("Claim by another consumer = %d, want 1", n)
	}
	if n := q.Claim(a, []mq.Seq{5, 2}, l); n != 2 {
		t.Errorf("repeated Claim = %d, want 2", n)
	}
	wantSeqs(t, "remaining prefetch credit", drain(q, l, 12), 1, 4)
	q.Return(b, []mq.Seq{6})
	q.Detach(a, true)
	attach(t, q, Consumer{Key: b})
	for _, d := range drain(q, l, noLimit) {
		if d.redelivered != (d.seq <= 12) {
			t.Errorf("seq %d: redelivered = %v, want true only up to seq 12", d.seq, d.redelivered)
		}
		if d.seq == 3 || d.k != b {
			t.Errorf("delivery = %v, want a seq other than 3, for consumer b", d)
		}
	}
	if q.Unacked() != 19 {
		t.Errorf("%d checked out, want 19", q.Unacked())
	}
}

func TestReturnedClaimIsRedelivered(t *testing.T) {
	q, l := New(false), newLiveSet(5)
	k := key(1, 1)
	attach(t, q, Consumer{Key: k, Prefetch: 9})
	q.Claim(k, []mq.Seq{4}, l)
	q.Return(k, []mq.Seq{4})
	all := drain(q, l, noLimit)
	wantSeqs(t, "each once, in order", all, 1, 2, 3, 4, 5)
	for _, d := range all {
		if d.redelivered != (d.seq == 4) {
			t.Errorf("delivery = %v, want only seq 4 redelivered", d)
		}
	}
}

func TestDetachKeepsSettlingMessages(t *testing.T) {
	q, l := New(false), newLiveSet(3)
	attach(t, q, Consumer{Key: key(1, 1)})
	drain(q, l, noLimit)
	q.MarkSettling(2)
	q.Detach(key(1, 1), true)
	attach(t, q, Consumer{Key: key(1, 2)})
	wantSeqs(t, "unacked only", drain(q, l, noLimit), 1, 3)
	q.DropIncarnation(1)
	attach(t, q, Consumer{Key: key(2, 1)})
	wantSeqs(t, "settling message requeued when its incarnation ends", drain(q, l, noLimit), 1, 2, 3)
}

func TestReturnsHeapDropsSettled(t *testing.T) {
	q, l := New(false), newLiveSet(2000)
	k := key(1, 1)
	attach(t, q, Consumer{Key: k})
	all := seqsOf(drain(q, l, noLimit))
	q.Return(k, all)
	q.Settled(1, 1990)
	for seq := range mq.Seq(1990) {
		l.removed[seq+1] = true
	}
	q.Claim(k, []mq.Seq{1995}, l)
	q.Return(k, []mq.Seq{1995})
	if len(q.returns.main) != 10 {
		t.Errorf("heap length = %d, want 10", len(q.returns.main))
	}
	q.AddLinkCredit(k, 100, 0)
	if got := len(drain(q, l, noLimit)); got != 10 {
		t.Errorf("got %d deliveries, want 10", got)
	}
}

func TestReconcileRequeuesLostDeliveries(t *testing.T) {
	q, l := New(false), newLiveSet(6)
	k := key(1, 1)
	attach(t, q, Consumer{Key: k, Prefetch: 6})
	drain(q, l, noLimit)
	q.MarkSettling(2)
	q.Reconcile(k, []mq.Seq{5, 3})
	if got := q.HeldSeqs(); !slices.Equal(got, []mq.Seq{2, 3, 5}) {
		t.Errorf("HeldSeqs = %v, want [2 3 5]", got)
	}
	wantSeqs(t, "lost deliveries", drain(q, l, noLimit), 1, 4, 6)
	q.Reconcile(k, nil)
	wantSeqs(t, "empty list", drain(q, l, noLimit), 1, 3, 4, 5, 6)
}

func TestGetHoldsUnderItsKey(t *testing.T) {
	q, l := New(false), newLiveSet(3)
	k := key(1, 0)
	for want := mq.Seq(1); want <= 3; want++ {
		if seq, redelivered, ok := q.Take(l, noLimit, k, want == 2); !ok || seq != want || redelivered {
			t.Errorf("Take = %d, %v, %v, want the next seq, not redelivered", seq, redelivered, ok)
		}
	}
	if _, _, ok := q.Take(l, noLimit, k, false); ok || q.Consumers() != 0 || len(q.Keys(1)) != 1 {
		t.Error("want no message, no consumer and one key")
	}
	l.settle(q, 1, 2, 3)
	if len(q.Keys(1)) != 0 || len(q.byKey) != 0 {
		t.Error("key not released after its last settlement")
	}
}

func TestOldUnackedDoesNotGrowTable(t *testing.T) {
	q := New(false)
	n := 3 * slotsMax
	l := newLiveSet(n)
	k := key(1, 1)
	for seq := mq.Seq(1); seq <= mq.Seq(n); seq++ {
		q.cursor = seq // a no-op: the cursor is already at seq
		if got, _, ok := q.Take(l, noLimit, k, false); !ok || got != seq {
			t.Fatalf("got %d, want %d", got, seq)
		}
		if seq > 3 {
			q.Settled(seq-1, seq-1)
		}
	}
	if len(q.slots.ring) > slotsMax || q.slots.evicted.pages.Len() > 64 {
		t.Errorf("table grew too large: %d ring slots, %d evicted pages", len(q.slots.ring), q.slots.evicted.pages.Len())
	}
	if got := q.HeldSeqs(); !slices.Equal(got, []mq.Seq{1, 2, mq.Seq(n)}) {
		t.Errorf("held = %v, want the first two and the last", got)
	}
	q.Settled(1, mq.Seq(n))
	if q.Unacked() != 0 || len(q.slots.ring) > slotsKept {
		t.Errorf("%d seqs checked out and %d ring slots, want 0 and at most slotsKept", q.Unacked(), len(q.slots.ring))
	}
}

// liveRange is a Live that contains every seq up to last.
type liveRange struct{ last mq.Seq }

func (r *liveRange) Next(from mq.Seq) (mq.Seq, bool) { return from, from <= r.last }

func TestNextDoesNotAllocate(t *testing.T) {
	for _, consumers := range []int{1, 100} {
		q, settled := newBusyQueue(consumers)
		step := func() { settled = deliverAndSettle(t, q, settled) }
		for range 5000 {
			step()
		}
		if got := testing.AllocsPerRun(10_000, step); got != 0 {
			t.Errorf("%d consumers: %v allocations, want 0", consumers, got)
		}
	}
}

func newBusyQueue(consumers int) (*Queue, mq.Seq) {
	q := New(false)
	for i := range consumers {
		_ = q.Attach(Consumer{Key: key(i%3, i), Prefetch: 10})
	}
	return q, 0
}

var allLive = &liveRange{math.MaxUint64}

// deliverAndSettle delivers all it can and settles one message, slightly out of order.
func deliverAndSettle(t testing.TB, q *Queue, settled mq.Seq) mq.Seq {
	for {
		_, k, _, _, ok := q.Next(allLive, noLimit)
		if !ok {
			break
		}
		q.Sent(k, 1000, LinkBytes)
		q.AddLinkCredit(k, 1, 1000)
	}
	settled++
	seq := (settled - 1) ^ 1 + 1
	q.MarkSettling(seq)
	q.Settled(seq, seq)
	return settled
}

func BenchmarkDeliverAndSettle(b *testing.B) {
	for _, c := range []struct {
		name string
		n    int
	}{{"1consumer", 1}, {"1000consumers", 1000}} {
		b.Run(c.name, func(b *testing.B) {
			q, settled := newBusyQueue(c.n)
			b.ReportAllocs()
			for b.Loop() {
				settled = deliverAndSettle(b, q, settled)
			}
		})
	}
}

func BenchmarkNextWithoutCredit(b *testing.B) {
	q, _ := newBusyQueue(10_000)
	for {
		if _, _, _, _, ok := q.Next(allLive, noLimit); !ok {
			break
		}
	}
	b.ResetTimer()
	for b.Loop() {
		q.Next(allLive, noLimit)
	}
}

func BenchmarkNext(b *testing.B) {
	q := New(false)
	k := key(1, 1)
	_ = q.Attach(Consumer{Key: k})
	i := mq.Seq(0)
	b.ReportAllocs()
	for b.Loop() {
		if i%LinkMessages == 0 {
			q.AddLinkCredit(k, LinkMessages, 0)
			q.Settled(1, i)
		}
		i++
		if _, _, _, _, ok := q.Next(allLive, noLimit); !ok {
			b.Fatal("no delivery")
		}
	}
}

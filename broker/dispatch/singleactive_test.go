package dispatch

import (
	"testing"

	"warren/mq"
)

func TestSingleActiveConsumer(t *testing.T) {
	q, l := New(true), newLiveSet(20)
	a, b, c := key(1, 1), key(2, 1), key(2, 2)
	attach(t, q, Consumer{Key: a, Prefetch: 2}, Consumer{Key: b, Prefetch: 2}, Consumer{Key: c, Prefetch: 2})
	wantDeliveries := func(step string, k Key, want ...mq.Seq) {
		t.Helper()
		all := drain(q, l, noLimit)
		wantSeqs(t, step, all, want...)
		for _, d := range all {
			if d.k != k {
				t.Errorf("%s: wrong consumer %v got seq %d", step, d.k, d.seq)
			}
		}
	}
	wantDeliveries("oldest consumer is active", a, 1, 2)
	q.Detach(a, false)
	wantDeliveries("successor does not wait for a cancelled consumer", b, 3, 4)
	l.settle(q, 1)
	l.settle(q, 3)
	q.Return(a, []mq.Seq{2})
	wantDeliveries("returned message comes first", b, 2)
	l.settle(q, 4)
	wantDeliveries("fresh message follows", b, 5)
	attach(t, q, Consumer{Key: key(3, 1), Prefetch: 1, Priority: 5})
	l.settle(q, 2)
	wantDeliveries("no deliveries during a priority switch", b)
	l.settle(q, 5)
	wantDeliveries("higher priority takes over", key(3, 1), 6)
	q.DropIncarnation(3)
	if k, _ := q.Active(); k != b {
		t.Errorf("active is %v, want the oldest that is left", k)
	}
	wantDeliveries("successor does not wait for a dropped incarnation", b, 6, 7)
	q.DropIncarnation(2)
	if _, ok := q.Active(); ok {
		t.Error("a queue without consumers has an active one")
	}
}

func TestSingleActiveResumesAfterAbortedSwitch(t *testing.T) {
	q, l := New(true), newLiveSet(6)
	a, b := key(1, 1), key(2, 1)
	attach(t, q, Consumer{Key: a, Prefetch: 1})
	wantSeqs(t, "only consumer", drain(q, l, noLimit), 1)
	attach(t, q, Consumer{Key: b, Priority: 1})
	if k, _ := q.Active(); k != b {
		t.Fatalf("active is %v, want the higher priority", k)
	}
	l.settle(q, 1)
	q.Detach(b, true)
	for _, d := range drain(q, l, noLimit) {
		if d.k != a || d.seq != 2 {
			t.Errorf("consumer %v got seq %d, want consumer a and seq 2", d.k, d.seq)
		}
	}
}

func TestSingleActiveSurvivesLeaderChange(t *testing.T) {
	q, l := New(true), newLiveSet(20)
	a, b := key(1, 1), key(2, 1)
	q.InheritHighWater(10)
	attach(t, q, Consumer{Key: b}, Consumer{Key: a}) // b's node was first to resume
	if n := q.Claim(a, []mq.Seq{1, 2}, l); n != 2 {
		t.Fatalf("Claim = %d, want 2", n)
	}
	if k, _ := q.Active(); k != a {
		t.Fatalf("active is %v, want the previously active consumer", k)
	}
	if seq, k, _, redelivered, ok := q.Next(l, 10); !ok || seq != 3 || k != a || !redelivered {
		t.Errorf("Next = seq %d for %v, want seq 3 redelivered to consumer a", seq, k)
	}
}

package dispatch

import (
	"slices"
	"testing"

	"warren/mq"
)

func TestFirstPeeksHead(t *testing.T) {
	q, l := New(false), newLiveSet(3)
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 2})
	for range 2 {
		if seq, ok := q.First(l); seq != 1 || !ok {
			t.Fatalf("First = %d, %v; want 1", seq, ok)
		}
	}
	drain(q, l, noLimit)
	if seq, ok := q.First(l); seq != 3 || !ok {
		t.Fatalf("First = %d, %v; want 3, because the others are checked out", seq, ok)
	}
	q.Return(key(1, 1), []mq.Seq{2})
	if seq, ok := q.First(l); seq != 2 || !ok {
		t.Fatalf("First = %d, %v; want the returned seq 2", seq, ok)
	}
	l.settle(q, 1, 2, 3)
	if seq, ok := q.First(l); ok {
		t.Fatalf("First = %d for an empty queue, want none", seq)
	}
}

func TestWithdrawnNotDelivered(t *testing.T) {
	q, l := New(false), newLiveSet(4)
	q.Withdraw(1) // a fresh message
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 2})
	drain(q, l, noLimit) // delivers 2 and 3
	q.Return(key(1, 1), []mq.Seq{2})
	q.Withdraw(2) // a returned message
	var held []mq.Seq
	q.WithdrawFrom(key(1, 1), []mq.Seq{2, 3, 4}, func(seq mq.Seq) { held = append(held, seq) })
	if !slices.Equal(held, []mq.Seq{3}) || q.Withdrawn() != 3 || q.Unacked() != 3 {
		t.Fatalf("withdrew %v from the consumer; Withdrawn = %d, Unacked = %d; want [3], 3, 3", held, q.Withdrawn(), q.Unacked())
	}
	q.DropIncarnation(1)
	q.Claim(key(2, 1), []mq.Seq{1, 2, 3}, l)
	attach(t, q, Consumer{Key: key(2, 1)})
	if got := drain(q, l, noLimit); len(got) != 1 || got[0].seq != 4 {
		t.Fatalf("deliveries = %v, want only seq 4", got)
	}
	l.settle(q, 1, 2, 3)
	if q.Withdrawn() != 0 || q.Unacked() != 1 {
		t.Fatalf("Withdrawn = %d, Unacked = %d, want 0, 1", q.Withdrawn(), q.Unacked())
	}
}

func TestWithdrawingFreesPrefetch(t *testing.T) {
	q, l := New(false), newLiveSet(3)
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 1})
	drain(q, l, noLimit)
	if q.CanDeliver() {
		t.Fatal("can deliver beyond the prefetch")
	}
	q.Withdraw(1)
	if !q.CanDeliver() {
		t.Fatal("cannot deliver after Withdraw")
	}
	if got := drain(q, l, noLimit); len(got) != 1 || got[0].seq != 2 {
		t.Fatalf("got %v, want 2", got)
	}
}

func TestSingleActiveIgnoresWithdrawn(t *testing.T) {
	q, l := New(true), newLiveSet(3)
	attach(t, q, Consumer{Key: key(1, 1)})
	q.Withdraw(1)
	if got := drain(q, l, noLimit); len(got) != 2 {
		t.Fatalf("got %v, want 2 and 3", got)
	}
}

func TestRestoreKeepsPosition(t *testing.T) {
	q, l := New(false), newLiveSet(4)
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 3})
	drain(q, l, noLimit) // delivers 1 to 3
	q.MarkSettling(2)
	var withdrawn []mq.Seq
	q.WithdrawAll(key(1, 1), func(seq mq.Seq) { withdrawn = append(withdrawn, seq) })
	q.WithdrawAll(key(9, 9), func(mq.Seq) { t.Error("callback called for an unknown key") })
	if !slices.Equal(withdrawn, []mq.Seq{1, 3}) || q.Withdrawn() != 2 {
		t.Fatalf("withdrew %v, want [1 3] because 2 is settling", withdrawn)
	}
	for _, seq := range []mq.Seq{3, 1, 1, 2, 4} {
		q.Restore(seq)
	}
	if seq, ok := q.First(l); seq != 1 || !ok || q.Withdrawn() != 0 || !q.IsHeld(2) {
		t.Fatalf("First = %d, Withdrawn = %d, want 1, 0", seq, q.Withdrawn())
	}
	if got := drain(q, l, noLimit); len(got) != 3 || got[0].seq != 1 || !got[0].redelivered || got[1].seq != 3 {
		t.Errorf("deliveries = %v, want 3, starting with seq 1 redelivered and seq 3", got)
	}
}

func TestCredit(t *testing.T) {
	for _, singleActive := range []bool{false, true} {
		q, l := New(singleActive), newLiveSet(1000)
		if got := q.Credit(); got != 0 {
			t.Errorf("credit without consumers = %d, want 0", got)
		}
		attach(t, q, Consumer{Key: key(1, 1), Prefetch: 5}, Consumer{Key: key(1, 2), Prefetch: 9, Priority: -1}, Consumer{Key: key(2, 3), Prefetch: 3})
		q.Suspend(2, true)
		q.AddLinkCredit(key(1, 1), -10, 0) // negative credit is ignored
		for got := q.Credit(); ; got = q.Credit() {
			if _, _, _, _, ok := q.Next(l, noLimit); !ok {
				if got != 0 {
					t.Errorf("single=%v: credit = %d, but Next delivers nothing", singleActive, got)
				}
				break
			}
			if creditAfter := q.Credit(); creditAfter != got-1 {
				t.Errorf("single=%v: credit went from %d to %d after one delivery", singleActive, got, creditAfter)
			}
		}
	}
	q := New(false)
	attach(t, q, Consumer{Key: key(1, 1), NoAck: true, Prefetch: 1})
	if got := q.Credit(); got != LinkMessages {
		t.Errorf("no-ack credit = %d, want %d", got, LinkMessages)
	}
}

func TestDeferredIsNeitherReadyNorCheckedOut(t *testing.T) {
	q, l := New(false), newLiveSet(3)
	attach(t, q, Consumer{Key: key(1, 1)})
	q.Defer(1)
	if got := drain(q, l, noLimit); len(got) != 2 || got[0].seq != 2 || got[1].seq != 3 {
		t.Fatalf("handed out %v, want 2 and 3", got)
	}
	if held := q.HeldSeqs(); !slices.Equal(held, []mq.Seq{2, 3}) || q.Unacked() != 2 || q.Deferred() != 1 || q.IsHeld(1) {
		t.Fatalf("HeldSeqs = %v, Unacked = %d, Deferred = %d, want [2 3], 2, 1", held, q.Unacked(), q.Deferred())
	}
	if seq, ok := q.First(l); ok {
		t.Fatalf("First = %d, want no ready message", seq)
	}
	q.DropIncarnation(1)
	q.Restore(1)
	attach(t, q, Consumer{Key: key(2, 1)})
	if got := drain(q, l, noLimit); len(got) != 3 || got[0].seq != 1 || !got[0].redelivered || q.Deferred() != 0 {
		t.Fatalf("handed out %v, want 1 redelivered first", got)
	}
}

func TestDeferSkipsHeldMessages(t *testing.T) {
	q, l := New(false), newLiveSet(2)
	attach(t, q, Consumer{Key: key(1, 1)})
	drain(q, l, noLimit)
	q.Withdraw(2)
	q.Defer(1)
	q.Defer(2)
	if q.IsDeferred(1) || !q.IsDeferred(2) || q.Unacked() != 1 || q.Withdrawn() != 0 {
		t.Fatalf("Deferred = %d, Unacked = %d, Withdrawn = %d; want 1, 1, 0", q.Deferred(), q.Unacked(), q.Withdrawn())
	}
	if q.Claim(key(1, 1), []mq.Seq{2}, l) != 1 || q.Deferred() != 0 {
		t.Fatal("Claim did not take the deferred message")
	}
	l.settle(q, 1, 2)
	if q.Unacked()+q.Deferred() != 0 {
		t.Fatal("messages remain after settlement")
	}
}

func TestCancelWithdrawal(t *testing.T) {
	q, l := New(false), newLiveSet(4)
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 1})
	drain(q, l, noLimit) // delivers 1
	for seq := range mq.Seq(4) {
		q.Withdraw(seq + 1)
		if held, leaving, _ := q.DeliveryState(seq + 1); !held || !leaving {
			t.Errorf("DeliveryState(%d) does not report the withdrawal", seq+1)
		}
	}
	for _, seq := range []mq.Seq{3, 1, 2, 4, 4} {
		q.CancelWithdrawal(seq)
	}
	if _, _, redelivered := q.DeliveryState(1); !redelivered || q.Withdrawn() != 0 {
		t.Errorf("Withdrawn = %d, first message redelivered = %v; want 0, true", q.Withdrawn(), redelivered)
	}
	attach(t, q, Consumer{Key: key(1, 2)})
	got := drain(q, l, noLimit)
	if len(got) != 4 {
		t.Fatalf("deliveries = %v, want 4", got)
	}
	for i, d := range got {
		if d.seq != mq.Seq(i+1) || d.redelivered != (i == 0) {
			t.Errorf("delivery %d = %+v, want seqs in order and only the first redelivered", i, d)
		}
	}
}

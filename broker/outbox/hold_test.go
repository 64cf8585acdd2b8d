package outbox

import (
	"errors"
	"testing"
	"testing/synctest"

	"warren/broker/peer/peertest"
	"warren/internal/simtime"
	"warren/mq"
)

func TestHoldBlocksTrafficUntilQueueLeft(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := New(1, Origin{1, 1}, &peertest.Counting{})
		send := func(q mq.QueueID) <-chan error {
			done := make(chan error, 1)
			go func() { done <- b.Enqueue(t.Context(), &Message{Queues: []mq.QueueID{q}}, Waiter{}) }()
			synctest.Wait()
			return done
		}
		if err := b.Hold(t.Context(), 7, 1); err != nil {
			t.Fatal(err)
		}
		blocked, other := send(7), send(8)
		if len(blocked) != 0 || len(other) != 1 {
			t.Errorf("enqueued %d for the held queue and %d for another, want 0 and 1", len(blocked), len(other))
		}
		if err := b.Forward(&Message{Queues: []mq.QueueID{7}}, Waiter{}); !errors.Is(err, ErrRelocated) {
			t.Errorf("Forward = %v, want ErrRelocated", err)
		}
		bytesBefore := b.PendingBytes()
		b.Settle(7, 1, 3, Waiter{})
		buffered := 0
		b.EachHeldSettlement(func(q mq.QueueID, s *Settled) { buffered += int(s.Last-s.First) + 1 })
		if buffered != 3 || b.PendingBytes() != bytesBefore {
			t.Errorf("%d settlements were buffered and %d bytes sent, want 3 and 0", buffered, b.PendingBytes()-bytesBefore)
		}
		b.Release(7, 2) // a different attempt
		synctest.Wait()
		if len(blocked) != 0 {
			t.Error("Release of a different attempt ended the hold")
		}
		if settled, _ := b.QueueLeft(7); len(settled) != 1 || settled[0].First != 1 || settled[0].Last != 3 {
			t.Errorf("held settlements = %+v, want the range 1..3", settled)
		}
		synctest.Wait()
		if err := <-blocked; !errors.Is(err, ErrRelocated) {
			t.Errorf("blocked Enqueue = %v, want ErrRelocated", err)
		}
		b.QueueArrived(7)
		if err := <-send(7); err != nil {
			t.Errorf("Enqueue after the queue returned: %v", err)
		}
		b.End(mq.Gone)
	})
}

func TestReleaseSendsHeldSettlements(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := New(1, Origin{1, 1}, &peertest.Counting{})
		if err := b.Hold(t.Context(), 7, 1); err != nil {
			t.Fatal(err)
		}
		b.Settle(7, 1, 3, Waiter{})
		b.Release(7, 1)
		if b.PendingBytes() == 0 {
			t.Error("held settlement was lost")
		}
		b.End(mq.Gone)
	})
}

func TestHeldSettlementOutcomeOnForgetOrEnd(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			end  func(b *Sender)
			want mq.Outcome
		}{
			{func(b *Sender) { b.Forget(7) }, mq.Confirmed}, {func(b *Sender) { b.End(mq.Gone) }, mq.Confirmed}, {func(b *Sender) { b.End(mq.Rejected) }, mq.Rejected},
		} {
			b, acks := New(1, Origin{1, 1}, &peertest.Counting{}), newConfirmRecorder()
			if err := b.Hold(t.Context(), 7, 1); err != nil {
				t.Fatal(err)
			}
			b.Settle(7, 1, 3, Waiter{Confirm: acks, Tag: 1})
			c.end(b)
			if acks.count() != 1 || acks.outcome(1) != c.want {
				t.Errorf("%d outcomes, the first %v, want %v", acks.count(), acks.outcome(1), c.want)
			}
			b.End(mq.Gone)
		}
	})
}

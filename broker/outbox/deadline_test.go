package outbox

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/mq"
)

func TestLeaderProgressResetsDeadline(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.put(1)
	g.b.Flush()
	g.b.checkDeadlines(t0)
	g.b.checkDeadlines(t0.Add(peer.ResponseTimeout * 2 / 3))
	g.b.HandleGap(0, 1) // a new gap counts as progress
	g.b.checkDeadlines(t0.Add(peer.ResponseTimeout * 4 / 3))
	g.b.checkDeadlines(t0.Add(peer.ResponseTimeout * 2))
	if n := g.acks.count(); n > 0 {
		t.Fatal("waiter timed out although the leader made progress")
	}
	g.applyAll()
	g.checkOutcomes(map[uint64]mq.Outcome{0: mq.Confirmed})
	g.b.checkDeadlines(t0.Add(time.Hour))
	if g.b.timerArmed || len(g.b.checkpoints) > 0 {
		t.Error("deadline timer still armed with nothing pending")
	}
}

func TestCheckpointsBoundedDuringOutage(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.b.Leaderless("node")
	for i := range 100 {
		g.put(100)
		g.b.Flush()
		g.b.checkDeadlines(t0.Add(time.Duration(i) * peer.DeadlineCheckInterval))
		if n := len(g.b.checkpoints); n > int(peer.ResponseTimeout/peer.DeadlineCheckInterval)+1 {
			t.Fatalf("%d checkpoints, more than one timeout needs", n)
		}
	}
	if n := g.acks.count(); n < 90 {
		t.Errorf("%d of 100 messages timed out, want at least 90", n)
	}
	g.b.End(mq.Rejected)
	if n := g.acks.count(); n != 100 {
		t.Errorf("%d of 100 messages have an outcome after End, want all", n)
	}
	if err := g.b.Enqueue(t.Context(), g.message(1), Waiter{}); !errors.Is(err, peer.ErrGroupGone) {
		t.Errorf("Enqueue after End = %v, want ErrGroupGone", err)
	}
}

// If a repeated gap counted as progress, a leader that keeps reporting it would block publishers forever.
func TestRepeatedGapDoesNotResetDeadline(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.put(1)
	g.b.Flush()
	g.b.checkDeadlines(t0)
	for i := range 8 {
		g.b.HandleGap(0, 0)
		g.b.checkDeadlines(t0.Add(time.Duration(i+1) * peer.DeadlineCheckInterval))
	}
	g.checkOutcomes(map[uint64]mq.Outcome{0: mq.Rejected})
}

func TestUnsentMessagesTimeOut(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.b.Leaderless("node")
	for range maxBatchesInFlight {
		g.put(1)
		g.b.SendAll()
	}
	late := g.put(1) // its batch exceeds the in-flight limit
	for i := range 2 + peer.ResponseTimeout/peer.DeadlineCheckInterval {
		g.b.checkDeadlines(t0.Add(i * peer.DeadlineCheckInterval))
		g.b.Settle(1, mq.Seq(i+1), mq.Seq(i+1), Waiter{})
		g.b.SendAll() // sends the settlement without the late message
	}
	if got := g.acks.outcome(late); got != mq.Rejected {
		t.Errorf("last outcome = %v, want Rejected (%d outcomes)", got, g.acks.count())
	}
}

func TestEnqueueOnFullOutboxTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, acks := New(1, Origin{1, 1}, &peertest.Counting{}, noParts), newConfirmRecorder()
		m := &Message{Queues: []mq.QueueID{1}, Content: mq.NewContent("", "q", nil, outboxBytes)}
		m.Content = append(m.Content, make([]byte, outboxBytes)...)
		if err := b.Enqueue(t.Context(), m, Waiter{Confirm: acks}); err != nil {
			t.Fatal(err)
		}
		b.Flush()
		begin := time.Now()
		for range 3 {
			if err := b.Enqueue(t.Context(), m, Waiter{Confirm: acks}); !errors.Is(err, ErrLeaderUnresponsive) {
				t.Fatal(err)
			}
		}
		if took := time.Since(begin); took > peer.ResponseTimeout+2*peer.DeadlineCheckInterval {
			t.Errorf("Enqueue calls took %v to fail, want about one timeout in total", took)
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Hour)
		defer stop()
		if err := b.Enqueue(ctx, m, Waiter{}); !errors.Is(err, ctx.Err()) {
			t.Errorf("Enqueue without confirms = %v, want it to block until ctx ends", err)
		}
		b.Result(1, queue.Applied, nil)
		if err := b.Enqueue(t.Context(), m, Waiter{Confirm: acks, Tag: 1}); err != nil {
			t.Errorf("Enqueue after recovery: %v", err)
		}
		b.End(mq.Rejected)
	})
}

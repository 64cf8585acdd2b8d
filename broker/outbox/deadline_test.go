package outbox

import (
	"context"
	"errors"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/internal/simtime"
	"warren/internal/tuning"
	"warren/mq"
)

func TestLeaderProgressResetsDeadline(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.addMessage(1)
	g.sender.Flush()
	g.sender.checkDeadlines(t0)
	g.sender.checkDeadlines(t0.Add(peer.ResponseTimeout * 2 / 3))
	g.sender.HandleGap(0, 1) // a new gap counts as progress
	g.sender.checkDeadlines(t0.Add(peer.ResponseTimeout * 4 / 3))
	g.sender.checkDeadlines(t0.Add(peer.ResponseTimeout * 2))
	if n := g.acks.count(); n > 0 {
		t.Fatal("waiter timed out although the leader made progress")
	}
	g.applyAll()
	g.checkOutcomes(map[uint64]mq.Outcome{0: mq.Confirmed})
	g.sender.checkDeadlines(t0.Add(time.Hour))
	if g.sender.timerArmed || len(g.sender.checkpoints) > 0 {
		t.Error("deadline timer still armed with nothing pending")
	}
}

func TestCheckpointsBoundedDuringOutage(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.sender.Leaderless("node")
	for i := range 100 {
		g.addMessage(100)
		g.sender.Flush()
		g.sender.checkDeadlines(t0.Add(time.Duration(i) * peer.DeadlineCheckInterval))
		if n := len(g.sender.checkpoints); n > int(peer.ResponseTimeout/peer.DeadlineCheckInterval)+1 {
			t.Fatalf("%d checkpoints, more than one timeout needs", n)
		}
	}
	if n := g.acks.count(); n < 90 {
		t.Errorf("%d of 100 messages timed out, want at least 90", n)
	}
	g.sender.End(mq.Rejected)
	if n := g.acks.count(); n != 100 {
		t.Errorf("%d of 100 messages have an outcome after End, want all", n)
	}
	if err := g.sender.Enqueue(t.Context(), g.message(1), Waiter{}); !errors.Is(err, peer.ErrGroupGone) {
		t.Errorf("Enqueue after End = %v, want ErrGroupGone", err)
	}
}

// If a repeated gap counted as progress, a leader that keeps reporting it would block publishers forever.
func TestRepeatedGapDoesNotResetDeadline(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.addMessage(1)
	g.sender.Flush()
	g.sender.checkDeadlines(t0)
	for i := range 8 {
		g.sender.HandleGap(0, 0)
		g.sender.checkDeadlines(t0.Add(time.Duration(i+1) * peer.DeadlineCheckInterval))
	}
	g.checkOutcomes(map[uint64]mq.Outcome{0: mq.Rejected})
}

func TestUnsentMessagesTimeOut(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.sender.Leaderless("node")
	for range maxBatchesInFlight {
		g.addMessage(1)
		g.sender.SendAll()
	}
	unsentTag := g.addMessage(1) // its batch exceeds the in-flight limit
	for i := range 2 + peer.ResponseTimeout/peer.DeadlineCheckInterval {
		g.sender.checkDeadlines(t0.Add(i * peer.DeadlineCheckInterval))
		g.sender.Settle(1, mq.Seq(i+1), mq.Seq(i+1), Waiter{})
		g.sender.SendAll() // sends the settlement without that message
	}
	if got := g.acks.outcome(unsentTag); got != mq.Rejected {
		t.Errorf("last outcome = %v, want Rejected (%d outcomes)", got, g.acks.count())
	}
}

func TestEnqueueOnFullOutboxTimesOut(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b, acks := New(1, Origin{1, 1}, &peertest.Counting{}), newConfirmRecorder()
		const limit = PartBytes / 2 // so that one message fills the outbox, and is sent whole
		b.Tune(tuning.Limits{OutboxBytes: limit})
		m := &Message{Queues: []mq.QueueID{1}, Content: append(mq.NewContent("", "q", nil, limit), make([]byte, limit)...)}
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

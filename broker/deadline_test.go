package broker

import (
	"testing"
	"time"

	"warren/broker/peer"
	"warren/internal/testwait"
	"warren/mq"
)

func TestPublishWithoutLeaderTimesOut(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s, acks := h.nodes[1].open(t), newConfirms()
		s.mustDeclare(t, durableQueue)
		s.mustPublish(t, "q", "before", acks, 1)
		testwait.For(t, "confirm", func() bool { return acks.outcome(1) == mq.Confirmed })
		h.removeLeader(1)
		for tag := uint64(2); tag <= 5; tag++ {
			s.mustPublish(t, "q", "m", acks, tag) // two batches in flight, and two publishes queued
		}
		<-time.After(2*peer.DeadlineCheckInterval + time.Second)
		s.mustPublish(t, "q", "later", acks, 6)
		<-time.After(peer.ResponseTimeout - 2*peer.DeadlineCheckInterval - 2*time.Second)
		if n := acks.count(); n != 1 {
			t.Fatalf("%d outcomes before the deadline, want 1", n)
		}
		<-time.After(2*peer.DeadlineCheckInterval + time.Second)
		for tag := uint64(2); tag <= 5; tag++ {
			if got := acks.outcome(tag); got != mq.Rejected {
				t.Errorf("tag %d: outcome = %v, want Rejected", tag, got)
			}
		}
		if n := acks.count(); n != 5 {
			t.Fatalf("%d outcomes before the last publish's deadline, want 5", n)
		}
		h.setLeader(1, h.nodes[2])
		testwait.For(t, "the confirm of the last publish", func() bool { return acks.outcome(6) == mq.Confirmed })
		s.mustPublish(t, "q", "after", acks, 7)
		testwait.For(t, "the next confirm", func() bool { return acks.outcome(7) == mq.Confirmed })
		if n := s.readyCount(t, "q"); n != 7 { // Rejected only means that the outcome is unknown
			t.Errorf("%d messages ready, want 7", n)
		}
	})
}

func TestMessageForTwoGroupsIsRejectedOnce(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 2)
		h.awaitLeaders(t)
		a, acks := h.nodes[0].open(t), newConfirms()
		a.mustDeclare(t, mq.QueueDeclare{Name: "one", Durable: true})
		h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "two", Durable: true})
		for _, q := range []string{"one", "two"} {
			if _, err := a.Change(t.Context(), mq.QueueBind{Queue: q, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
		h.removeLeader(2)
		p := &mq.Publish{Content: mq.NewContent("amq.fanout", "", []byte{0, 0}, 0), ExpirationMs: -1, Confirm: acks, Tag: 1}
		if _, err := a.Publish(t.Context(), p); err != nil {
			t.Fatal(err)
		}
		a.Flush()
		testwait.For(t, "the message in the first group", func() bool { return a.readyCount(t, "one") == 1 })
		<-time.After(peer.ResponseTimeout + 2*peer.DeadlineCheckInterval)
		if got := acks.outcome(1); got != mq.Rejected {
			t.Fatalf("outcome = %v, want Rejected", got)
		}
		h.setLeader(2, h.nodes[1])
		testwait.For(t, "the message in the second group", func() bool { return a.readyCount(t, "two") == 1 })
	})
}

func TestDeadLettersHaveNoDeadline(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 2)
		setUpDeadLettering(t, h)
		h.removeLeader(2)
		s, in := h.nodes[0].open(t), newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.mustPublish(t, "q", "m", nil, 0)
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
		s.settle(t, mq.Discard, in.all()...)
		<-time.After(10 * peer.ResponseTimeout)
		h.setLeader(2, h.nodes[1])
		testwait.For(t, "the dead letter to arrive", func() bool { return s.readyCount(t, "dead") == 1 })
		if n := h.nodes[1].Shard(2).Stats().Enqueued; n != 1 {
			t.Errorf("the dead letter arrived %d times, want once", n)
		}
	})
}

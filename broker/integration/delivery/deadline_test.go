package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/internal/testwait"
	"warren/mq"
)

func TestPublishWithoutLeaderTimesOut(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, acks := h.Nodes[1].Connect(t), brokertest.NewConfirms()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustPublish(t, "q", "before", acks, 1)
		testwait.For(t, "confirm", func() bool { return acks.Outcome(1) == mq.Confirmed })
		h.RemoveLeader(1)
		for tag := uint64(2); tag <= 5; tag++ {
			s.MustPublish(t, "q", "m", acks, tag) // two batches in flight, and two publishes queued
		}
		<-time.After(2*peer.DeadlineCheckInterval + time.Second)
		s.MustPublish(t, "q", "later", acks, 6)
		<-time.After(peer.ResponseTimeout - 2*peer.DeadlineCheckInterval - 2*time.Second)
		if n := acks.Count(); n != 1 {
			t.Fatalf("%d outcomes before the deadline, want 1", n)
		}
		<-time.After(2*peer.DeadlineCheckInterval + time.Second)
		for tag := uint64(2); tag <= 5; tag++ {
			if got := acks.Outcome(tag); got != mq.Rejected {
				t.Errorf("tag %d: outcome = %v, want Rejected", tag, got)
			}
		}
		if n := acks.Count(); n != 5 {
			t.Fatalf("%d outcomes before the last publish's deadline, want 5", n)
		}
		h.SetLeader(1, h.Nodes[2])
		testwait.For(t, "the confirm of the last publish", func() bool { return acks.Outcome(6) == mq.Confirmed })
		s.MustPublish(t, "q", "after", acks, 7)
		testwait.For(t, "the next confirm", func() bool { return acks.Outcome(7) == mq.Confirmed })
		if n := s.ReadyCount(t, "q"); n != 7 { // Rejected only means that the outcome is unknown
			t.Errorf("%d messages ready, want 7", n)
		}
	})
}

func TestMessageForTwoGroupsIsRejectedOnce(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 2)
		h.AwaitLeaders(t)
		a, acks := h.Nodes[0].Connect(t), brokertest.NewConfirms()
		a.MustDeclare(t, mq.QueueDeclare{Name: "one", Durable: true})
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "two", Durable: true})
		for _, q := range []string{"one", "two"} {
			if _, err := a.Change(t.Context(), mq.QueueBind{Queue: q, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
		h.RemoveLeader(2)
		p := &mq.Publish{Content: mq.NewContent("amq.fanout", "", []byte{0, 0}, 0), ExpirationMs: -1, Confirm: acks, Tag: 1}
		if _, err := a.Publish(t.Context(), p); err != nil {
			t.Fatal(err)
		}
		a.Flush()
		testwait.For(t, "the message in the first group", func() bool { return a.ReadyCount(t, "one") == 1 })
		<-time.After(peer.ResponseTimeout + 2*peer.DeadlineCheckInterval)
		if got := acks.Outcome(1); got != mq.Rejected {
			t.Fatalf("outcome = %v, want Rejected", got)
		}
		h.SetLeader(2, h.Nodes[1])
		testwait.For(t, "the message in the second group", func() bool { return a.ReadyCount(t, "two") == 1 })
	})
}

func TestDeadLettersHaveNoDeadline(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 2)
		brokertest.SetUpDeadLettering(t, h)
		h.RemoveLeader(2)
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.MustPublish(t, "q", "m", nil, 0)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		s.MustSettle(t, mq.Discard, in.All()...)
		<-time.After(10 * peer.ResponseTimeout)
		h.SetLeader(2, h.Nodes[1])
		testwait.For(t, "the dead letter to arrive", func() bool { return s.ReadyCount(t, "dead") == 1 })
		if n := h.Nodes[1].Shard(2).Stats().Enqueued; n != 1 {
			t.Errorf("the dead letter arrived %d times, want once", n)
		}
	})
}

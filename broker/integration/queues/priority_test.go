package queues

import (
	"strconv"
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestHighestPriorityIsTakenFirst(t *testing.T) {
	for _, c := range []struct {
		name    string
		declare mq.QueueDeclare
		want    string // delivery order; the priorities are a=1, b=none, c=9, d=0, e=2, f=9
	}{
		{"durable", mq.QueueDeclare{Durable: true, Args: brokertest.Args("x-max-priority", int32(9))}, "cfeabd"},
		{"transient", mq.QueueDeclare{Args: brokertest.Args("x-max-priority", int32(9))}, "cfeabd"},
		{"fewer levels", mq.QueueDeclare{Durable: true, Args: brokertest.Args("x-max-priority", int32(2))}, "cefabd"},
		{"quorum with default priority 4", mq.QueueDeclare{Durable: true, Args: brokertest.Args("x-queue-type", "quorum")}, "cfbead"},
		{"no priorities", mq.QueueDeclare{Durable: true}, "abcdef"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := brokertest.NewCluster(t, 3, 1)
			s := h.Nodes[1].Connect(t)
			c.declare.Name = "q"
			s.MustDeclare(t, c.declare)
			for i, priority := range []int{1, -1, 9, 0, 2, 9} {
				s.PublishPriority(t, "q", string(rune('a'+i)), priority, -1)
			}
			var got []mq.Delivery
			for range c.want {
				got = append(got, s.MustGet(t, "q"))
			}
			if brokertest.JoinBodies(got) != c.want {
				t.Errorf("got %s, want %s", brokertest.JoinBodies(got), c.want)
			}
			for _, d := range got {
				if d.Redelivered {
					t.Errorf("%s is flagged as redelivered", d.Content.Body())
				}
			}
		})
	}
}

func TestRequeueKeepsPriorityAndPosition(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[2].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-priority", int32(5))})
	for i, priority := range []int{0, 3, 3, 5} {
		s.PublishPriority(t, "q", strconv.Itoa(i), priority, -1)
	}
	in := brokertest.NewInbox()
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 3}, in)
	testwait.For(t, "three deliveries", func() bool { return len(in.All()) == 3 })
	first := in.All()
	if brokertest.JoinBodies(first) != "312" {
		t.Fatalf("delivery order = %s, want 312", brokertest.JoinBodies(first))
	}
	s.MustSettle(t, mq.Requeue, first[1], first[2], first[0]) // adjacent seqs are requeued together
	testwait.For(t, "three redeliveries", func() bool { return len(in.All()) == 6 })
	redeliveries := in.All()[3:]
	if brokertest.JoinBodies(redeliveries) != "312" {
		t.Errorf("redelivery order = %s, want 312", brokertest.JoinBodies(redeliveries))
	}
	for _, d := range redeliveries {
		if !d.Redelivered {
			t.Errorf("%s is not flagged as redelivered", d.Content.Body())
		}
	}
	s.MustSettle(t, mq.Ack, redeliveries...)
	testwait.For(t, "the last delivery", func() bool { return len(in.All()) == 7 })
	if d := in.All()[6]; string(d.Content.Body()) != "0" || d.Redelivered {
		t.Errorf("got %s, redelivered=%v; want 0, not redelivered", d.Content.Body(), d.Redelivered)
	}
}

// When it becomes the leader, a follower restored from a snapshot must behave like a replica that applied
// every entry.
func TestPrioritiesSurviveLeaderChangesAndSnapshots(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-queue-type", "quorum")})
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		for i, priority := range []int{-1, 9, 0, 5, -1, 9, 31, 4} {
			s.PublishPriority(t, "q", strconv.Itoa(i), priority, -1)
			testwait.For(t, "a delivery while there is credit", func() bool { return len(in.All()) == min(i+1, 2) })
		}
		h.RestoreFromPeer(1, h.Nodes[1], h.Nodes[2])
		want := "01"
		for i, nextBody := range []string{"6", "5", "3", "4", "7", "2"} {
			leader := h.Nodes[(i+1)%3]
			h.SetLeader(1, leader)
			s.MustSettle(t, mq.Ack, in.All()[i])
			want += nextBody
			testwait.For(t, "delivery of "+nextBody, func() bool { return len(in.All()) == i+3 })
			if got := brokertest.JoinBodies(in.All()); got != want {
				t.Fatalf("under %s: got %s, want %s", leader.ID, got, want)
			}
		}
		seen := map[mq.Seq]bool{}
		for _, d := range in.All() {
			if seen[d.Seq] {
				t.Errorf("%s was delivered twice", d.Content.Body())
			}
			seen[d.Seq] = true
		}
	})
}

func TestPriorityQueueFlagsRedeliveredAfterFailover(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-priority", int32(5))})
		for i := range 3 {
			s.PublishPriority(t, "q", strconv.Itoa(i), i, -1)
		}
		other := h.Nodes[1].Connect(t)
		in := brokertest.NewInbox()
		other.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		testwait.For(t, "a delivery", func() bool { return len(in.All()) == 1 })
		h.SetLeader(1, h.Nodes[2])
		h.Crash(h.Nodes[1]) // its client is lost too
		if _, err := h.Nodes[0].Propose(t.Context(), h.Nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		if d := s.MustGet(t, "q"); string(d.Content.Body()) != "2" || !d.Redelivered {
			t.Errorf("got %s, redelivered=%v; want 2, redelivered", d.Content.Body(), d.Redelivered)
		}
	})
}

func TestEveryPriorityExpiresAtItsHead(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-priority", int32(5))})
		s.PublishPriority(t, "q", "a", 5, -1)
		s.PublishPriority(t, "q", "b", 3, 1)
		s.PublishPriority(t, "q", "c", 3, 30)
		s.PublishPriority(t, "q", "d", -1, 3600_000)
		s.PublishPriority(t, "q", "e", 1, 30)
		h.SetLeader(1, h.Nodes[2]) // this node has not used the queue
		testwait.For(t, "three expiries", func() bool { return s.ReadyCount(t, "q") == 2 })
		if got := brokertest.JoinBodies([]mq.Delivery{s.MustGet(t, "q"), s.MustGet(t, "q")}); got != "ad" {
			t.Errorf("remaining = %s, want ad", got)
		}
	})
}

func TestPriorityQueueDropHead(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-priority", int32(5), "x-max-length", int32(2))})
	s.PublishPriority(t, "q", "a", 0, -1)
	s.PublishPriority(t, "q", "b", 5, -1)
	s.PublishPriority(t, "q", "c", 1, -1)
	s.PublishPriority(t, "q", "d", 0, -1)
	testwait.For(t, "two messages to be dropped", func() bool { return h.Nodes[0].Shard(1).Stats().Overflowed == 2 })
	if got := brokertest.JoinBodies([]mq.Delivery{s.MustGet(t, "q"), s.MustGet(t, "q")}); got != "ad" {
		t.Errorf("remaining = %s, want ad", got)
	}
}

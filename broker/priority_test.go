package broker

import (
	"bytes"
	"strconv"
	"testing"

	"warren/internal/testwait"
	"warren/mq"
)

// publishPriority publishes a message and waits for its confirm. A negative priority means none.
func (s *client) publishPriority(t *testing.T, queue, body string, priority int, ttlMs int64) {
	t.Helper()
	acks := newConfirms()
	p := &mq.Publish{ExpirationMs: ttlMs, Confirm: acks, Tag: 1}
	properties := []byte{0, 0}
	if priority >= 0 {
		p.Priority = uint8(priority)
		properties = []byte{0x08, 0, p.Priority}
	}
	p.Content = append(mq.NewContent("", queue, properties, len(body)), body...)
	if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Pending {
		t.Fatalf("publish: %v, %v", o, err)
	}
	s.Flush()
	testwait.For(t, "confirm", func() bool { return acks.outcome(1) == mq.Confirmed })
}

func joinBodies(ds []mq.Delivery) string {
	var b bytes.Buffer
	for _, d := range ds {
		b.Write(d.Content.Body())
	}
	return b.String()
}

func TestHighestPriorityIsTakenFirst(t *testing.T) {
	for _, c := range []struct {
		name    string
		declare mq.QueueDeclare
		want    string // delivery order; the priorities are a=1, b=none, c=9, d=0, e=2, f=9
	}{
		{"durable", mq.QueueDeclare{Durable: true, Args: args("x-max-priority", int32(9))}, "cfeabd"},
		{"transient", mq.QueueDeclare{Args: args("x-max-priority", int32(9))}, "cfeabd"},
		{"fewer levels", mq.QueueDeclare{Durable: true, Args: args("x-max-priority", int32(2))}, "cefabd"},
		{"quorum with default priority 4", mq.QueueDeclare{Durable: true, Args: args("x-queue-type", "quorum")}, "cfbead"},
		{"no priorities", mq.QueueDeclare{Durable: true}, "abcdef"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newCluster(t, 3, 1)
			s := h.nodes[1].open(t)
			c.declare.Name = "q"
			s.mustDeclare(t, c.declare)
			for i, priority := range []int{1, -1, 9, 0, 2, 9} {
				s.publishPriority(t, "q", string(rune('a'+i)), priority, -1)
			}
			var got []mq.Delivery
			for range c.want {
				got = append(got, s.mustGet(t, "q"))
			}
			if joinBodies(got) != c.want {
				t.Errorf("got %s, want %s", joinBodies(got), c.want)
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
	h := newCluster(t, 3, 1)
	s := h.nodes[2].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-priority", int32(5))})
	for i, priority := range []int{0, 3, 3, 5} {
		s.publishPriority(t, "q", strconv.Itoa(i), priority, -1)
	}
	in := newInbox()
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 3}, in)
	testwait.For(t, "three deliveries", func() bool { return len(in.all()) == 3 })
	first := in.all()
	if joinBodies(first) != "312" {
		t.Fatalf("delivery order = %s, want 312", joinBodies(first))
	}
	s.settle(t, mq.Requeue, first[1], first[2], first[0]) // adjacent seqs are requeued together
	testwait.For(t, "three redeliveries", func() bool { return len(in.all()) == 6 })
	redeliveries := in.all()[3:]
	if joinBodies(redeliveries) != "312" {
		t.Errorf("redelivery order = %s, want 312", joinBodies(redeliveries))
	}
	for _, d := range redeliveries {
		if !d.Redelivered {
			t.Errorf("%s is not flagged as redelivered", d.Content.Body())
		}
	}
	s.settle(t, mq.Ack, redeliveries...)
	testwait.For(t, "the last delivery", func() bool { return len(in.all()) == 7 })
	if d := in.all()[6]; string(d.Content.Body()) != "0" || d.Redelivered {
		t.Errorf("got %s, redelivered=%v; want 0, not redelivered", d.Content.Body(), d.Redelivered)
	}
}

// When it becomes the leader, a follower restored from a snapshot must behave like a replica that applied
// every entry.
func TestPrioritiesSurviveLeaderChangesAndSnapshots(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-queue-type", "quorum")})
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		for i, priority := range []int{-1, 9, 0, 5, -1, 9, 31, 4} {
			s.publishPriority(t, "q", strconv.Itoa(i), priority, -1)
			testwait.For(t, "a delivery while there is credit", func() bool { return len(in.all()) == min(i+1, 2) })
		}
		h.restoreFromPeer(1, h.nodes[1], h.nodes[2])
		want := "01"
		for i, nextBody := range []string{"6", "5", "3", "4", "7", "2"} {
			leader := h.nodes[(i+1)%3]
			h.setLeader(1, leader)
			s.settle(t, mq.Ack, in.all()[i])
			want += nextBody
			testwait.For(t, "delivery of "+nextBody, func() bool { return len(in.all()) == i+3 })
			if got := joinBodies(in.all()); got != want {
				t.Fatalf("under %s: got %s, want %s", leader.id, got, want)
			}
		}
		seen := map[mq.Seq]bool{}
		for _, d := range in.all() {
			if seen[d.Seq] {
				t.Errorf("%s was delivered twice", d.Content.Body())
			}
			seen[d.Seq] = true
		}
	})
}

func TestPriorityQueueFlagsRedeliveredAfterFailover(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-priority", int32(5))})
		for i := range 3 {
			s.publishPriority(t, "q", strconv.Itoa(i), i, -1)
		}
		other := h.nodes[1].open(t)
		in := newInbox()
		other.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		testwait.For(t, "a delivery", func() bool { return len(in.all()) == 1 })
		h.setLeader(1, h.nodes[2])
		h.crash(h.nodes[1]) // its client is lost too
		if _, err := h.nodes[0].Propose(t.Context(), h.nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		if d := s.mustGet(t, "q"); string(d.Content.Body()) != "2" || !d.Redelivered {
			t.Errorf("got %s, redelivered=%v; want 2, redelivered", d.Content.Body(), d.Redelivered)
		}
	})
}

func TestEveryPriorityExpiresAtItsHead(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-priority", int32(5))})
		s.publishPriority(t, "q", "a", 5, -1)
		s.publishPriority(t, "q", "b", 3, 1)
		s.publishPriority(t, "q", "c", 3, 30)
		s.publishPriority(t, "q", "d", -1, 3600_000)
		s.publishPriority(t, "q", "e", 1, 30)
		h.setLeader(1, h.nodes[2]) // this node has not used the queue
		testwait.For(t, "three expiries", func() bool { return s.readyCount(t, "q") == 2 })
		if got := joinBodies([]mq.Delivery{s.mustGet(t, "q"), s.mustGet(t, "q")}); got != "ad" {
			t.Errorf("remaining = %s, want ad", got)
		}
	})
}

func TestPriorityQueueDropHead(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-priority", int32(5), "x-max-length", int32(2))})
	s.publishPriority(t, "q", "a", 0, -1)
	s.publishPriority(t, "q", "b", 5, -1)
	s.publishPriority(t, "q", "c", 1, -1)
	s.publishPriority(t, "q", "d", 0, -1)
	testwait.For(t, "two messages to be dropped", func() bool { return h.nodes[0].Shard(1).Stats().Overflowed == 2 })
	if got := joinBodies([]mq.Delivery{s.mustGet(t, "q"), s.mustGet(t, "q")}); got != "ad" {
		t.Errorf("remaining = %s, want ad", got)
	}
}

package broker

import (
	"testing"
	"time"

	"warren/internal/testwait"
	"warren/mq"
)

// expiresAtMs returns when a queue expires, or 0 if its idle timer is stopped.
func (h *testCluster) expiresAtMs(t *testing.T, name string) (ms int64) {
	t.Helper()
	for _, n := range h.nodes {
		if q := n.View().Queue("/", name); q != nil {
			if s := n.Shard(q.Group); s != nil {
				ms = max(ms, s.Status(q.ID).ExpiresAtMs)
			}
		}
	}
	return ms
}

func (h *testCluster) isQueueDeleted(name string) bool {
	for _, n := range h.nodes {
		if n.View().Queue("/", name) != nil {
			return false
		}
	}
	return true
}

func TestUnusedQueueExpires(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h)
		for _, d := range []mq.QueueDeclare{
			{Name: "durable", Durable: true, Args: args("x-expires", int32(30), "x-dead-letter-exchange", "dlx")},
			{Name: "transient", Args: args("x-expires", int32(30))},
			{Name: "exclusive", Exclusive: true, Args: args("x-expires", int32(30))},
		} {
			s := h.nodes[1].open(t)
			s.mustDeclare(t, d)
			if d.Durable {
				s.mustPublish(t, d.Name, "m", nil, 0)
			}
			testwait.For(t, d.Name+" to expire", func() bool { return h.isQueueDeleted(d.Name) })
		}
		if n := h.nodes[0].open(t).readyCount(t, "dead"); n > 0 {
			t.Errorf("%d messages were dead-lettered", n)
		}
	})
}

func TestUseRestartsQueueTTL(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s := h.nodes[1].open(t)
		d := mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-expires", int32(3_600_000))}
		s.mustDeclare(t, d)
		testwait.For(t, "the idle timer", func() bool { return h.expiresAtMs(t, "q") > 0 })
		for what, use := range map[string]func() error{
			"get":     func() error { _, _, err := s.Get(t.Context(), "q", true); return err },
			"declare": func() error { _, err := s.Change(t.Context(), d); return err },
			"passive": func() error { _, err := s.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true}); return err },
			"consume and cancel": func() error {
				return s.Cancel(t.Context(), s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox()))
			},
		} {
			before := h.expiresAtMs(t, "q")
			testwait.For(t, what, func() bool {
				if err := use(); err != nil {
					t.Fatal(err)
				}
				return h.expiresAtMs(t, "q") > before
			})
		}
		before := h.expiresAtMs(t, "q")
		if _, err := s.node.Stat(t.Context(), s.node.View().Queue("/", "q")); err != nil {
			t.Fatal(err)
		}
		acks := newConfirms()
		s.mustPublish(t, "q", "m", acks, 1)
		testwait.For(t, "confirm", func() bool { return acks.count() == 1 })
		if h.expiresAtMs(t, "q") != before {
			t.Error("Stat or a publish restarted the idle timer")
		}
	})
}

func TestQueueWithConsumersDoesNotExpire(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s, closingClient := h.nodes[1].open(t), h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-expires", int32(200))})
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		closingClient.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		testwait.For(t, "the idle timer to stop", func() bool { return h.expiresAtMs(t, "q") == 0 })
		if h.isQueueDeleted("q") {
			t.Fatal("the queue was deleted while it had consumers")
		}
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		if h.expiresAtMs(t, "q") != 0 {
			t.Error("the idle timer runs while a consumer remains")
		}
		if err := closingClient.Close(); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "deletion", func() bool { return h.isQueueDeleted("q") })
	})
}

func TestNewLeaderStartsQueueTTLOfUntouchedQueues(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-expires", int32(3_600_000))})
		s.mustDeclare(t, mq.QueueDeclare{Name: "short", Durable: true, Args: args("x-expires", int32(300))})
		testwait.For(t, "the idle timer", func() bool { return h.expiresAtMs(t, "q") > 0 })
		before := h.expiresAtMs(t, "q")
		now := time.Now().UnixMilli()
		testwait.For(t, "the clock to advance", func() bool { return time.Now().UnixMilli() > now })
		h.setLeader(1, h.nodes[1])
		testwait.For(t, "the idle timer to restart", func() bool { return h.expiresAtMs(t, "q") > before })
		testwait.For(t, "the short-lived queue to expire", func() bool { return h.isQueueDeleted("short") })
	})
}

func TestQueueTTLWaitsForResumes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-expires", int32(300))})
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		resume := h.nodes[2].pause()
		defer resume()
		h.setLeader(1, h.nodes[1])
		h.nodes[0].open(t).mustPublish(t, "q", "m", nil, 0) // makes the leader load the queue
		first := int64(0)
		testwait.For(t, "the idle timer to be extended", func() bool {
			if first == 0 {
				first = h.expiresAtMs(t, "q")
				return false
			}
			return h.expiresAtMs(t, "q") > first
		})
		resume()
		testwait.For(t, "the consumer", func() bool {
			return h.nodes[1].Shard(1).Stat(h.nodes[1].View().Queue("/", "q").ID).Consumers == 1
		})
		testwait.For(t, "the idle timer to stop", func() bool { return h.expiresAtMs(t, "q") == 0 })
		if h.isQueueDeleted("q") {
			t.Error("deleted while it had a consumer")
		}
	})
}

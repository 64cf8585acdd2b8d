package queues

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

// expiresAtMs returns when a queue expires, or 0 if its idle timer is stopped.
func expiresAtMs(t *testing.T, h *brokertest.Cluster, name string) (ms int64) {
	t.Helper()
	for _, n := range h.Nodes {
		if q := n.View().Queue("/", name); q != nil {
			if s := n.Shard(q.Group); s != nil {
				ms = max(ms, s.Status(q.ID).ExpiresAtMs)
			}
		}
	}
	return ms
}

func TestUnusedQueueExpires(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		for _, d := range []mq.QueueDeclare{
			{Name: "durable", Durable: true, Args: brokertest.Args("x-expires", int32(30), "x-dead-letter-exchange", "dlx")},
			{Name: "transient", Args: brokertest.Args("x-expires", int32(30))},
			{Name: "exclusive", Exclusive: true, Args: brokertest.Args("x-expires", int32(30))},
		} {
			s := h.Nodes[1].Connect(t)
			s.MustDeclare(t, d)
			if d.Durable {
				s.MustPublish(t, d.Name, "m", nil, 0)
			}
			testwait.For(t, d.Name+" to expire", func() bool { return h.IsQueueDeleted(d.Name) })
		}
		if n := h.Nodes[0].Connect(t).ReadyCount(t, "dead"); n > 0 {
			t.Errorf("%d messages were dead-lettered", n)
		}
	})
}

func TestUseRestartsQueueTTL(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[1].Connect(t)
		d := mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-expires", int32(3_600_000))}
		s.MustDeclare(t, d)
		testwait.For(t, "the idle timer", func() bool { return expiresAtMs(t, h, "q") > 0 })
		for what, use := range map[string]func() error{
			"get":     func() error { _, _, err := s.Get(t.Context(), "q", true); return err },
			"declare": func() error { _, err := s.Change(t.Context(), d); return err },
			"passive": func() error { _, err := s.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true}); return err },
			"consume and cancel": func() error {
				return s.Cancel(t.Context(), s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox()))
			},
		} {
			before := expiresAtMs(t, h, "q")
			testwait.For(t, what, func() bool {
				if err := use(); err != nil {
					t.Fatal(err)
				}
				return expiresAtMs(t, h, "q") > before
			})
		}
		before := expiresAtMs(t, h, "q")
		if _, err := s.Node.Stat(t.Context(), s.Node.View().Queue("/", "q")); err != nil {
			t.Fatal(err)
		}
		acks := brokertest.NewConfirms()
		s.MustPublish(t, "q", "m", acks, 1)
		testwait.For(t, "confirm", func() bool { return acks.Count() == 1 })
		if expiresAtMs(t, h, "q") != before {
			t.Error("Stat or a publish restarted the idle timer")
		}
	})
}

func TestQueueWithConsumersDoesNotExpire(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s, closingClient := h.Nodes[1].Connect(t), h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-expires", int32(200))})
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		closingClient.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		testwait.For(t, "the idle timer to stop", func() bool { return expiresAtMs(t, h, "q") == 0 })
		if h.IsQueueDeleted("q") {
			t.Fatal("the queue was deleted while it had consumers")
		}
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		if expiresAtMs(t, h, "q") != 0 {
			t.Error("the idle timer runs while a consumer remains")
		}
		if err := closingClient.Close(); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "deletion", func() bool { return h.IsQueueDeleted("q") })
	})
}

func TestNewLeaderStartsQueueTTLOfUntouchedQueues(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-expires", int32(3_600_000))})
		s.MustDeclare(t, mq.QueueDeclare{Name: "short", Durable: true, Args: brokertest.Args("x-expires", int32(300))})
		testwait.For(t, "the idle timer", func() bool { return expiresAtMs(t, h, "q") > 0 })
		before := expiresAtMs(t, h, "q")
		now := time.Now().UnixMilli()
		testwait.For(t, "the clock to advance", func() bool { return time.Now().UnixMilli() > now })
		h.SetLeader(1, h.Nodes[1])
		testwait.For(t, "the idle timer to restart", func() bool { return expiresAtMs(t, h, "q") > before })
		testwait.For(t, "the short-lived queue to expire", func() bool { return h.IsQueueDeleted("short") })
	})
}

func TestQueueTTLWaitsForResumes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-expires", int32(300))})
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		resume := h.Nodes[2].Pause()
		defer resume()
		h.SetLeader(1, h.Nodes[1])
		h.Nodes[0].Connect(t).MustPublish(t, "q", "m", nil, 0) // makes the leader load the queue
		first := int64(0)
		testwait.For(t, "the idle timer to be extended", func() bool {
			if first == 0 {
				first = expiresAtMs(t, h, "q")
				return false
			}
			return expiresAtMs(t, h, "q") > first
		})
		resume()
		testwait.For(t, "the consumer", func() bool {
			return h.Nodes[1].Shard(1).Stat(h.Nodes[1].View().Queue("/", "q").ID).Consumers == 1
		})
		testwait.For(t, "the idle timer to stop", func() bool { return expiresAtMs(t, h, "q") == 0 })
		if h.IsQueueDeleted("q") {
			t.Error("deleted while it had a consumer")
		}
	})
}

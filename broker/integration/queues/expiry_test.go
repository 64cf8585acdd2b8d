package queues

import (
	"strconv"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/internal/testwait"
	"warren/mq"
)

func TestExpiryWithoutConsumers(t *testing.T) {
	for _, c := range []struct {
		name  string
		args  mq.Table
		ttlMs int64
	}{
		{"queue TTL", brokertest.Args("x-message-ttl", int32(20)), -1},
		{"message TTL", nil, 20},
		{"message TTL is shorter", brokertest.Args("x-message-ttl", int32(3600_000)), 20},
		{"queue TTL is shorter", brokertest.Args("x-message-ttl", int32(20)), 3600_000},
		{"zero", brokertest.Args("x-message-ttl", int32(0)), -1},
	} {
		for _, durable := range []bool{true, false} {
			t.Run(c.name+"/durable="+strconv.FormatBool(durable), func(t *testing.T) {
				brokertest.RunSimulated(t, func(t *testing.T) {
					h := brokertest.NewCluster(t, 3, 1)
					s := h.Nodes[1].Connect(t)
					s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: c.args})
					for i := range 3 {
						s.PublishTo(t, "", "q", strconv.Itoa(i), c.ttlMs)
					}
					testwait.For(t, "empty queue", func() bool { return s.ReadyCount(t, "q") == 0 })
					if d, ok, err := s.Get(t.Context(), "q", true); ok || err != nil {
						t.Fatalf("Get = %q, %v, want no message", d.Content.Body(), err)
					}
				})
			})
		}
	}
}

func TestRequeuedKeepsItsExpiry(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(400))})
		s.MustDeclare(t, mq.QueueDeclare{Name: "clock", Durable: true})
		s.PublishTo(t, "", "q", "held", -1)
		d := s.MustGet(t, "q")
		s.PublishTo(t, "", "clock", "later", 420)
		testwait.For(t, "a later expiry", func() bool { return s.ReadyCount(t, "clock") == 0 })
		s.MustSettle(t, mq.Requeue, d)
		testwait.For(t, "expiry", func() bool { return h.Nodes[0].Shard(1).Stats().Expired == 2 && s.ReadyCount(t, "q") == 0 })
	})
}

func TestZeroTTLDeliveredToWaitingConsumer(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(0))})
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		for i := range 4 {
			s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		testwait.For(t, "two deliveries", func() bool { return len(in.All()) == 2 })
		testwait.For(t, "two expiries", func() bool { return h.Nodes[0].Shard(1).Stats().Expired == 2 })
		s.MustSettle(t, mq.Requeue, in.All()...)
		testwait.For(t, "the requeued messages to expire", func() bool { return h.Nodes[0].Shard(1).Stats().Expired == 4 })
		if n := len(in.All()); n != 2 {
			t.Fatalf("%d deliveries, want 2", n)
		}
	})
}

func TestExpiryAfterLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(100))})
		for i := range 10 {
			s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		h.SetLeader(1, h.Nodes[1])
		if n := s.ReadyCount(t, "q"); n != 10 {
			t.Errorf("%d ready before the TTL has passed, want 10", n)
		}
		testwait.For(t, "expiry", func() bool { return s.ReadyCount(t, "q") == 0 })
	})
}

func TestDeliverySkipsExpiredMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustDeclare(t, mq.QueueDeclare{Name: "clock", Durable: true})
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.PublishTo(t, "", "q", "held", -1)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		s.PublishTo(t, "", "q", "stays", -1)
		for range 3 {
			s.PublishTo(t, "", "q", "expires", 1)
		}
		s.PublishTo(t, "", "q", "last", -1)
		s.PublishTo(t, "", "clock", "later", 20)
		testwait.For(t, "a later expiry", func() bool { return s.ReadyCount(t, "clock") == 0 })
		for i, want := range []string{"held", "stays", "last"} {
			testwait.For(t, "delivery of "+want, func() bool { return len(in.All()) == i+1 })
			d := in.All()[i]
			if string(d.Content.Body()) != want {
				t.Fatalf("got %q, want %q", d.Content.Body(), want)
			}
			s.MustSettle(t, mq.Ack, d)
		}
	})
}

func TestTTLIsPerQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		for name, ttl := range map[string]int32{"short": 10, "long": 3600_000} {
			s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true, Args: brokertest.Args("x-message-ttl", ttl)})
			if _, err := s.Change(t.Context(), mq.QueueBind{Queue: name, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 { // the second publish uses the cached route
			s.PublishTo(t, "amq.fanout", "", "m", -1)
		}
		testwait.For(t, "expiry", func() bool { return s.ReadyCount(t, "short") == 0 })
		if n := s.ReadyCount(t, "long"); n != 2 {
			t.Fatalf("%d ready, want 2", n)
		}
	})
}

func TestManyExpireAtOnce(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		for range 3 * shard.WithdrawnMax {
			p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: 1}
			if _, err := s.Publish(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		s.PublishTo(t, "", "q", "stays", -1)
		testwait.For(t, "all but one message to expire", func() bool { return s.ReadyCount(t, "q") == 1 })
		if d := s.MustGet(t, "q"); string(d.Content.Body()) != "stays" {
			t.Fatalf("body = %q, want %q", d.Content.Body(), "stays")
		}
	})
}

package broker

import (
	"strconv"
	"testing"

	"warren/broker/shard"
	"warren/internal/testwait"
	"warren/mq"
)

func args(kv ...any) (t mq.Table) {
	for i := 0; i < len(kv); i += 2 {
		t = append(t, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return t
}

// publishTo sends a message to an exchange, with its own time to live in
// milliseconds if that is not negative, and waits for the confirm.
func (s *client) publishTo(t *testing.T, exchange, key, body string, ttlMs int64) {
	t.Helper()
	acks := newConfirms()
	content := append(mq.NewContent(exchange, key, []byte{0, 0}, len(body)), body...)
	o, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: ttlMs, Confirm: acks, Tag: 1})
	if err != nil || o != mq.Pending {
		t.Fatalf("publish: %v, %v", o, err)
	}
	s.Flush()
	testwait.For(t, "confirm", func() bool { return acks.outcome(1) == mq.Confirmed })
}

// readyCount returns the number of ready messages in a queue.
func (s *client) readyCount(t *testing.T, queue string) uint32 {
	t.Helper()
	r, err := s.Change(t.Context(), mq.QueueDeclare{Name: queue, Passive: true})
	if err != nil {
		t.Fatal(err)
	}
	return r.Messages
}

func (s *client) mustGet(t *testing.T, queue string) mq.Delivery {
	t.Helper()
	d, ok, err := s.Get(t.Context(), queue, false)
	if err != nil || !ok {
		t.Fatalf("get from %q: %v, %v", queue, ok, err)
	}
	return d
}

func TestExpiryWithoutConsumers(t *testing.T) {
	for _, c := range []struct {
		name  string
		args  mq.Table
		ttlMs int64
	}{
		{"queue TTL", args("x-message-ttl", int32(20)), -1},
		{"message TTL", nil, 20},
		{"message TTL is shorter", args("x-message-ttl", int32(3600_000)), 20},
		{"queue TTL is shorter", args("x-message-ttl", int32(20)), 3600_000},
		{"zero", args("x-message-ttl", int32(0)), -1},
	} {
		for _, durable := range []bool{true, false} {
			t.Run(c.name+"/durable="+strconv.FormatBool(durable), func(t *testing.T) {
				runSimulated(t, func(t *testing.T) {
					h := newCluster(t, 3, 1)
					s := h.nodes[1].open(t)
					s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: c.args})
					for i := range 3 {
						s.publishTo(t, "", "q", strconv.Itoa(i), c.ttlMs)
					}
					testwait.For(t, "empty queue", func() bool { return s.readyCount(t, "q") == 0 })
					if d, ok, err := s.Get(t.Context(), "q", true); ok || err != nil {
						t.Fatalf("Get = %q, %v, want no message", d.Content.Body(), err)
					}
				})
			})
		}
	}
}

func TestExpiryOnlyAtHead(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, durableQueue)
		s.mustDeclare(t, mq.QueueDeclare{Name: "clock", Durable: true})
		s.publishTo(t, "", "q", "stays", -1)
		s.publishTo(t, "", "q", "expires", 1)
		s.publishTo(t, "", "clock", "later", 20)
		testwait.For(t, "a later expiry", func() bool { return s.readyCount(t, "clock") == 0 })
		if n := s.readyCount(t, "q"); n != 2 {
			t.Fatalf("%d ready, want 2: the expired one is not at the head", n)
		}
		d := s.mustGet(t, "q")
		testwait.For(t, "the second message to expire", func() bool { return s.readyCount(t, "q") == 0 })
		s.settle(t, mq.Requeue, d)
		testwait.For(t, "the first message to be requeued", func() bool { return s.readyCount(t, "q") == 1 })
	})
}

func TestRequeuedKeepsItsExpiry(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(400))})
		s.mustDeclare(t, mq.QueueDeclare{Name: "clock", Durable: true})
		s.publishTo(t, "", "q", "held", -1)
		d := s.mustGet(t, "q")
		s.publishTo(t, "", "clock", "later", 420)
		testwait.For(t, "a later expiry", func() bool { return s.readyCount(t, "clock") == 0 })
		s.settle(t, mq.Requeue, d)
		testwait.For(t, "expiry", func() bool { return h.nodes[0].Shard(1).Stats().Expired == 2 && s.readyCount(t, "q") == 0 })
	})
}

func TestZeroTTLDeliveredToWaitingConsumer(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(0))})
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		for i := range 4 {
			s.publishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		testwait.For(t, "two deliveries", func() bool { return len(in.all()) == 2 })
		testwait.For(t, "two expiries", func() bool { return h.nodes[0].Shard(1).Stats().Expired == 2 })
		s.settle(t, mq.Requeue, in.all()...)
		testwait.For(t, "the requeued messages to expire", func() bool { return h.nodes[0].Shard(1).Stats().Expired == 4 })
		if n := len(in.all()); n != 2 {
			t.Fatalf("%d deliveries, want 2", n)
		}
	})
}

func TestExpiryAfterLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(100))})
		for i := range 10 {
			s.publishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		h.setLeader(1, h.nodes[1])
		if n := s.readyCount(t, "q"); n != 10 {
			t.Errorf("%d ready before the TTL has passed, want 10", n)
		}
		testwait.For(t, "expiry", func() bool { return s.readyCount(t, "q") == 0 })
	})
}

func TestDeliverySkipsExpiredMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, durableQueue)
		s.mustDeclare(t, mq.QueueDeclare{Name: "clock", Durable: true})
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.publishTo(t, "", "q", "held", -1)
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
		s.publishTo(t, "", "q", "stays", -1)
		for range 3 {
			s.publishTo(t, "", "q", "expires", 1)
		}
		s.publishTo(t, "", "q", "last", -1)
		s.publishTo(t, "", "clock", "later", 20)
		testwait.For(t, "a later expiry", func() bool { return s.readyCount(t, "clock") == 0 })
		for i, want := range []string{"held", "stays", "last"} {
			testwait.For(t, "delivery of "+want, func() bool { return len(in.all()) == i+1 })
			d := in.all()[i]
			if string(d.Content.Body()) != want {
				t.Fatalf("got %q, want %q", d.Content.Body(), want)
			}
			s.settle(t, mq.Ack, d)
		}
	})
}

func TestTTLIsPerQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		for name, ttl := range map[string]int32{"short": 10, "long": 3600_000} {
			s.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: true, Args: args("x-message-ttl", ttl)})
			if _, err := s.Change(t.Context(), mq.QueueBind{Queue: name, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 { // the second publish uses the cached route
			s.publishTo(t, "amq.fanout", "", "m", -1)
		}
		testwait.For(t, "expiry", func() bool { return s.readyCount(t, "short") == 0 })
		if n := s.readyCount(t, "long"); n != 2 {
			t.Fatalf("%d ready, want 2", n)
		}
	})
}

func TestManyExpireAtOnce(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, durableQueue)
		for range 3 * shard.WithdrawnMax {
			p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: 1}
			if _, err := s.Publish(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		s.publishTo(t, "", "q", "stays", -1)
		testwait.For(t, "all but one message to expire", func() bool { return s.readyCount(t, "q") == 1 })
		if d := s.mustGet(t, "q"); string(d.Content.Body()) != "stays" {
			t.Fatalf("body = %q, want %q", d.Content.Body(), "stays")
		}
	})
}

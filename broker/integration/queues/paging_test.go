package queues

import (
	"slices"
	"strconv"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// consumeAll consumes from a queue without acks until count messages have arrived. It returns link credit as a
// client that reads its socket would.
func consumeAll(t *testing.T, s *brokertest.Client, queue string, count int) []mq.Delivery {
	t.Helper()
	in := brokertest.NewInbox()
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: queue, NoAck: true}, in)
	drained := 0
	testwait.For(t, "all deliveries", func() bool {
		all := in.All()
		if n := len(all) - drained; n > 0 {
			s.Drained(id, n, n*300)
			drained += n
		}
		return drained >= count
	})
	return in.All()
}

func TestPagedQueueDeliversInOrder(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = 10_000
		s.PublishBacklog(t, "q", count)
		h.AwaitPageOut(t)

		// Requeue some messages and change the leader. All must arrive in order.
		in := brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 300}, in)
		testwait.For(t, "deliveries", func() bool { return len(in.All()) == 300 })
		brokertest.WantRange(t, "first", brokertest.BodyNumbers(t, in.All()), 0, 299)
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.MustSettle(t, mq.Requeue, in.All()...)
		h.SetLeader(1, h.Nodes[1])
		h.AwaitPageOut(t)
		all := consumeAll(t, s, "q", count)
		brokertest.WantRange(t, "again", brokertest.BodyNumbers(t, all), 0, count-1)
		for i := range all {
			if i < 300 && !all[i].Redelivered {
				t.Fatalf("message %d is not flagged as redelivered", i)
			}
		}
		testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "q") == 0 })
	})
}

func TestGetAndPurgePagedMessages(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
	s := h.Nodes[2].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.PublishBacklog(t, "q", 5000)
	h.AwaitPageOut(t)
	var got []mq.Delivery
	for range 5 {
		got = append(got, s.MustGet(t, "q"))
	}
	brokertest.WantRange(t, "got", brokertest.BodyNumbers(t, got), 0, 4)
	purged, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"})
	if err != nil || purged.Messages != 4995 {
		t.Fatalf("purge = %d, %v, want 4995, nil", purged.Messages, err)
	}
	s.MustSettle(t, mq.Requeue, got...)
	if n := s.ReadyCount(t, "q"); n != 5 {
		t.Errorf("%d messages ready, want 5", n)
	}
	if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	h.TurnTrashOff() // it keeps the messages
	for _, n := range h.Nodes {
		testwait.For(t, "memory to be free", func() bool { return n.Pager.Stats().HotBytes == 0 })
	}
}

func TestSnapshotIncludesPagedMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = 10_000
		s.PublishBacklog(t, "q", count)
		h.AwaitPageOut(t)
		h.RestoreFromPeer(1, h.Nodes[1], h.Nodes[2])
		h.AwaitPageOut(t)
		h.SetLeader(1, h.Nodes[1])
		brokertest.WantRange(t, "delivered", brokertest.BodyNumbers(t, consumeAll(t, s, "q", count)), 0, count-1)
	})
}

func TestLengthLimitsWithPagedMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		for _, a := range []mq.Table{brokertest.Args("x-max-length", int32(100)), brokertest.Args("x-max-length-bytes", int32(100*205))} {
			h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
			s := h.Nodes[1].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "free", Durable: true})
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: a})
			s.PublishBacklog(t, "q", 3000)
			s.PublishBacklog(t, "free", 3000) // forces the other messages out to disk
			h.AwaitPageOut(t)
			h.SetLeader(1, h.Nodes[2])
			s.PublishBacklog(t, "q", 10)
			testwait.For(t, "the limit to be enforced", func() bool { n := s.ReadyCount(t, "q"); return n >= 97 && n <= 101 })
		}
	})
}

func TestByteLimitAfterEarlyConsumer(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length-bytes", int32(1000))})
	if err := s.Cancel(t.Context(), s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())); err != nil {
		t.Fatal(err)
	}
	s.PublishBacklog(t, "q", 100)
	testwait.For(t, "the limit to be enforced", func() bool { return s.ReadyCount(t, "q") == 4 })
}

func TestPagedMessagesExpireAndDeadLetter(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 2, brokertest.TinyMemory)
		h.AwaitLeaders(t)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(300), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		const count = 2000
		s.PublishBacklog(t, "q", count)
		h.AwaitPageOut(t)
		h.SetLeader(1, h.Nodes[2])
		testwait.For(t, "dead letters", func() bool { return s.ReadyCount(t, "dead") == count && s.ReadyCount(t, "q") == 0 })
	})
}

func TestDelayedAndHistoryMessagesReadFromDisk(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 2, brokertest.TinyMemory)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange, Durable: true, Args: brokertest.Args(arguments.HistoryLength, int32(300))})
		for i := range 300 {
			s.PublishWithHeaders(t, "later", "k", strconv.Itoa(i), brokertest.Args(format.DelayHeader, int32(3600_000+i)))
			s.PublishWithHeaders(t, "news", "k", strconv.Itoa(i), nil)
		}
		s.PublishWithHeaders(t, "later", "k", "soon", brokertest.Args(format.DelayHeader, int32(1000)))
		s.MustDeclare(t, mq.QueueDeclare{Name: "free", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "free2", Durable: true})
		s.PublishBacklog(t, "free", 1000)
		s.PublishBacklog(t, "free2", 1000)
		h.AwaitPageOut(t)
		h.SetLeader(1, h.Nodes[2])
		h.SetLeader(2, h.Nodes[0])
		h.AwaitLeaders(t)
		testwait.For(t, "the due message", func() bool { return s.ReadyCount(t, "q") == 1 })
		if d := s.MustGet(t, "q"); string(d.Content.Body()) != "soon" {
			t.Errorf("body = %q, want %q", d.Content.Body(), "soon")
		}
		if waiting := listDelayed(t, h); len(waiting) != 300 || waiting[7].BodyBytes != 1 || waiting[299].RoutingKey != "k" {
			t.Errorf("%d delayed messages listed, want 300 with their sizes and keys", len(waiting))
		}
		s.MustChange(t, mq.QueueDeclare{Name: "new", Durable: true}, mq.QueueBind{Queue: "new", Exchange: "news"})
		var want []string
		for i := range 300 {
			want = append(want, strconv.Itoa(i))
		}
		if got := s.GetAll(t, "new"); !slices.Equal(got, want) {
			t.Errorf("a queue bound later has %d messages, want all 300 in order", len(got))
		}
	})
}

func TestCorruptBodyNeverDelivered(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = belowLinkCredit
		s.PublishBacklog(t, "q", count)
		h.AwaitPageOut(t)
		leader := h.Nodes[0]
		leader.CorruptSegments(t, 1)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		testwait.For(t, "the damage to be noticed", func() bool { return leader.Shard(1).Damaged() != nil })
		before := in.All() // more deliveries may still arrive
		brokertest.WantRange(t, "delivered before", brokertest.BodyNumbers(t, before), 0, len(before)-1)
		h.SetLeader(1, h.Nodes[1]) // as a node with a damaged replica does
		testwait.For(t, "the rest from a healthy replica", func() bool { return len(in.All()) == count })
		brokertest.WantRange(t, "delivered", brokertest.BodyNumbers(t, in.All()), 0, count-1)
	})
}

package delivery

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestPublishAndConsumeAcrossNodes(t *testing.T) {
	for _, kind := range []mq.QueueDeclare{brokertest.DurableQueue, {Name: "q"}} {
		for from := range 3 {
			for to := range 3 {
				t.Run(fmt.Sprintf("durable=%v/%d-%d", kind.Durable, from+1, to+1), func(t *testing.T) {
					h := brokertest.NewCluster(t, 3, 3)
					pub, con := h.Nodes[from].Connect(t), h.Nodes[to].Connect(t)
					h.Nodes[2].Connect(t).MustDeclare(t, kind)
					in, acks := brokertest.NewInbox(), brokertest.NewConfirms()
					con.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 10}, in)
					pub.MustPublish(t, "q", "hello", acks, 7)
					testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
					testwait.For(t, "confirm", func() bool { return acks.Outcome(7) == mq.Confirmed })
					d := in.All()[0]
					if string(d.Content.Body()) != "hello" || d.Redelivered {
						t.Fatalf("got %q, redelivered=%v; want hello, not redelivered", d.Content.Body(), d.Redelivered)
					}
					con.MustSettle(t, mq.Ack, d)
					testwait.For(t, "empty queue", func() bool {
						r, _ := con.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true})
						return r.Messages == 0
					})
				})
			}
		}
	}
}

func TestDeclaredIsVisibleOnEveryNode(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 3)
	for i := range 50 {
		name := "q" + strconv.Itoa(i)
		h.Nodes[i%3].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		for _, n := range h.Nodes {
			if n.View().Queue("/", name) == nil {
				t.Fatalf("%s not visible on %s", name, n.ID)
			}
		}
	}
}

func TestPrefetchLimitsUnacked(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 3)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	in := brokertest.NewInbox()
	for i := range 20 {
		s.MustPublish(t, "q", strconv.Itoa(i), nil, 0)
	}
	h.Nodes[1].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 3}, in)
	testwait.For(t, "three deliveries", func() bool { return len(in.All()) == 3 })
	r, err := s.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true})
	if err != nil || r.Messages != 17 || r.Consumers != 1 {
		t.Fatalf("ready %d, consumers %d, %v; want 17 and 1", r.Messages, r.Consumers, err)
	}
}

func TestRequeueKeepsPosition(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 3)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	acks := brokertest.NewConfirms()
	for i := range 3 {
		s.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i))
	}
	testwait.For(t, "confirms", func() bool { return acks.Count() == 3 })
	var got []mq.Delivery
	for range 2 {
		d, ok, err := s.Get(t.Context(), "q", false)
		if err != nil || !ok {
			t.Fatal(ok, err)
		}
		got = append(got, d)
	}
	s.MustSettle(t, mq.Requeue, got[0])
	d, ok, err := s.Get(t.Context(), "q", false)
	if err != nil || !ok || string(d.Content.Body()) != "0" || !d.Redelivered {
		t.Fatalf("got %q, redelivered=%v, %v, %v; want 0, true", d.Content.Body(), d.Redelivered, ok, err)
	}
}

func TestLeaderChangeCausesNoDuplicates(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		pub, con := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
		pub.MustDeclare(t, brokertest.DurableQueue)
		in, acks := brokertest.NewInbox(), brokertest.NewConfirms()
		con.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 5}, in)
		settled := 0
		for i := range 300 {
			pub.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
			if i%25 == 24 {
				h.SetLeader(1, h.Nodes[i/25%3])
			}
			if ds := in.All(); len(ds) > settled {
				con.MustSettle(t, mq.Ack, ds[settled])
				settled++
			}
		}
		testwait.For(t, "all confirms", func() bool { return acks.Count() == 300 })
		testwait.For(t, "all deliveries", func() bool {
			if ds := in.All(); len(ds) > settled {
				con.MustSettle(t, mq.Ack, ds[settled])
				settled++
			}
			return settled == 300
		})
		for i, d := range in.All() {
			// Redelivered may be set: the new leader knows only the old leader's high-water mark.
			if string(d.Content.Body()) != strconv.Itoa(i) {
				t.Fatalf("delivery %d is %q", i, d.Content.Body())
			}
		}
	})
}

func TestNewMessageAfterLeaderChangeNotRedelivered(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		for i := range 4 {
			if i == 2 {
				h.SetLeader(1, h.Nodes[1])
			}
			s.MustPublish(t, "q", strconv.Itoa(i), nil, 0)
			testwait.For(t, "the delivery", func() bool { return len(in.All()) == i+1 })
		}
		if d := in.All()[3]; d.Redelivered {
			t.Errorf("%s was published after the new leader's first delivery, but is flagged as redelivered", d.Content.Body())
		}
	})
}

func TestLeaderCrashLosesNoConfirmedMessage(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	pub, con := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
	pub.MustDeclare(t, brokertest.DurableQueue)
	in, acks := brokertest.NewInbox(), brokertest.NewConfirms()
	con.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 50}, in)
	for i := range 200 {
		pub.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
		if i == 100 {
			h.Crash(h.Nodes[0])
			h.SetLeader(mq.MetadataGroup, h.Nodes[1])
			h.SetLeader(1, h.Nodes[1])
		}
	}
	testwait.For(t, "all confirms", func() bool { return acks.Count() == 200 })
	settled := 0
	testwait.For(t, "all deliveries", func() bool {
		ds := in.All()
		for ; settled < len(ds); settled++ {
			con.MustSettle(t, mq.Ack, ds[settled])
		}
		return settled >= 200
	})
	seen := map[string]bool{}
	for _, d := range in.All() {
		if b := string(d.Content.Body()); seen[b] && !d.Redelivered {
			t.Fatalf("%s delivered again without the redelivered flag", b)
		}
		seen[string(d.Content.Body())] = true
	}
	if len(seen) != 200 {
		t.Fatalf("%d of 200 messages arrived", len(seen))
	}
}

func TestLostConnectionIsRepaired(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		pub, con := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
		pub.MustDeclare(t, brokertest.DurableQueue)
		in, acks := brokertest.NewInbox(), brokertest.NewConfirms()
		con.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 20}, in)
		r := rand.New(rand.NewPCG(1, 2))
		settled := 0
		for i := range 400 {
			pub.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
			if r.IntN(20) == 0 {
				a := h.Nodes[1+r.IntN(2)]
				h.Disconnect(h.Nodes[0], a)
				h.Reconnect(h.Nodes[0], a)
			}
			if ds := in.All(); settled < len(ds) {
				con.MustSettle(t, mq.Ack, ds[settled])
				settled++
			}
		}
		testwait.For(t, "all confirms", func() bool { return acks.Count() == 400 })
		testwait.For(t, "all deliveries", func() bool {
			ds := in.All()
			for ; settled < len(ds); settled++ {
				con.MustSettle(t, mq.Ack, ds[settled])
			}
			return settled >= 400
		})
		seen := map[string]bool{}
		for _, d := range in.All() {
			if b := string(d.Content.Body()); seen[b] {
				t.Fatalf("%s delivered twice, although the resume reported it", b)
			}
			seen[string(d.Content.Body())] = true
		}
	})
}

func TestSessionCloseRequeuesUnacked(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	closingInbox, in := brokertest.NewInbox(), brokertest.NewInbox()
	closingClient := h.Nodes[1].Connect(t)
	closingClient.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 5}, closingInbox)
	for i := range 5 {
		s.MustPublish(t, "q", strconv.Itoa(i), nil, 0)
	}
	testwait.For(t, "five deliveries", func() bool { return len(closingInbox.All()) == 5 })
	closingClient.Close()
	h.Nodes[2].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	testwait.For(t, "five redeliveries", func() bool { return len(in.All()) == 5 })
	for i, d := range in.All() {
		if string(d.Content.Body()) != strconv.Itoa(i) || !d.Redelivered {
			t.Fatalf("delivery %d is %q, redelivered=%v; want a redelivery in the original order", i, d.Content.Body(), d.Redelivered)
		}
	}
}

func TestTransientQueueDeletedWithNode(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		h.Nodes[2].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q"})
		s := h.Nodes[0].Connect(t)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.Crash(h.Nodes[2])
		if _, err := h.Nodes[0].Propose(t.Context(), h.Nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "cancel", func() bool { in.Mu.Lock(); defer in.Mu.Unlock(); return in.CancelErr != nil })
		_, err := s.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true})
		if e, ok := err.(*mq.Error); !ok || e.Code != mq.NotFound {
			t.Fatalf("passive declare = %v, want 404", err)
		}
	})
}

func TestPurgeKeepsUnacked(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[2].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	for i := range 10 {
		s.MustPublish(t, "q", strconv.Itoa(i), nil, 0)
	}
	testwait.For(t, "ten messages", func() bool {
		r, _ := s.Change(t.Context(), mq.QueueDeclare{Name: "q", Passive: true})
		return r.Messages == 10
	})
	d, _, err := s.Get(t.Context(), "q", false)
	if err != nil {
		t.Fatal(err)
	}
	r, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"})
	if err != nil || r.Messages != 9 {
		t.Fatalf("purged %d, %v; want 9", r.Messages, err)
	}
	s.MustSettle(t, mq.Requeue, d)
	requeued, ok, err := s.Get(t.Context(), "q", true) // ordered after the requeue
	if err != nil || !ok || string(requeued.Content.Body()) != "0" {
		t.Fatalf("Get = %v, %v, want message 0", ok, err)
	}
}

func TestAutoDeleteAfterLastConsumer(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
	if err := s.Cancel(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "deletion", func() bool { return h.Nodes[2].View().Queue("/", "q") == nil })
}

func TestGetSeesOwnEarlierPublish(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 3)
	for _, n := range h.Nodes {
		s := n.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		for i := range 20 {
			p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1}
			if _, err := s.Publish(t.Context(), p); err != nil { // no confirm, no flush
				t.Fatal(err)
			}
			if _, ok, err := s.Get(t.Context(), "q", true); err != nil || !ok {
				t.Fatalf("get %d on %s: %v, %v", i, n.ID, ok, err)
			}
		}
	}
}

func TestAutoDeleteCompletesBeforeClose(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	for i := range 30 {
		s := h.Nodes[i%3].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", AutoDelete: true})
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.MustPublish(t, "q", strconv.Itoa(i), nil, 0)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if h.Nodes[(i+1)%3].View().Queue("/", "q") != nil {
			t.Fatal("the queue outlived its last consumer's connection")
		}
	}
}

func TestExclusiveConsumerSurvivesLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Exclusive: true}, brokertest.NewInbox())
		for i := range 20 {
			h.SetLeader(1, h.Nodes[i%2])
			_, err := h.Nodes[i%3].Connect(t).Consume(t.Context(), mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
			if e, ok := err.(*mq.Error); !ok || e.Code != mq.AccessRefused {
				t.Fatalf("second consumer: %v, want 403", err)
			}
		}
	})
}

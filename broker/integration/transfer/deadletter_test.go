package transfer

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/route/address"
	"warren/internal/testwait"
	"warren/mq"
)

func TestDeadLetterToOtherGroup(t *testing.T) {
	for home := range 3 {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		s := h.Nodes[home].Connect(t)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		for i := range 6 {
			s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
		}
		settled := 0
		testwait.For(t, "all deliveries", func() bool {
			for ; settled < len(in.All()); settled++ { // a rejection returns credit
				s.MustSettle(t, mq.Discard, in.All()[settled])
			}
			return settled == 6
		})
		testwait.For(t, "dead letters", func() bool { return s.ReadyCount(t, "dead") == 6 })
		for i := range 6 {
			d := s.MustGet(t, "dead")
			if string(d.Content.Body()) != strconv.Itoa(i) || string(d.Content.Exchange()) != "dlx" || string(d.Content.RoutingKey()) != "q" || d.Redelivered {
				t.Fatalf("unexpected dead letter %q with exchange %q, routing key %q, redelivered=%v", d.Content.Body(), d.Content.Exchange(), d.Content.RoutingKey(), d.Redelivered)
			}
			brokertest.WantDeath(t, d, "q", address.Rejected, 1)
		}
		testwait.For(t, "the originals to be removed", func() bool {
			st, err := h.Nodes[0].Stat(t.Context(), h.Nodes[0].View().Queue("/", "q"))
			return err == nil && st.Ready == 0 && st.Unacked == 0
		})
	}
}

func TestRejectedByGetIsDeadLettered(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	brokertest.SetUpDeadLettering(t, h)
	s := h.Nodes[2].Connect(t)
	s.PublishTo(t, "", "q", "m", -1)
	s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
	testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
}

func TestExpiredAndOverflowingAreDeadLettered(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h, "x-max-length", int32(1))
		s := h.Nodes[2].Connect(t)
		s.PublishTo(t, "", "q", "one too many", -1)
		s.PublishTo(t, "", "q", "short-lived", 30)
		testwait.For(t, "dead letters", func() bool { return s.ReadyCount(t, "dead") == 2 })
		d := s.MustGet(t, "dead")
		brokertest.WantDeath(t, d, "q", address.MaxLength, 1)
		d = s.MustGet(t, "dead")
		brokertest.WantDeath(t, d, "q", address.TimedOut, 1)
	})
}

func TestTransientQueueDeadLetters(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[2].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "dead"})
	h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q",
		Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
	s.PublishTo(t, "", "q", "m", -1)
	s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
	testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
	if d := s.MustGet(t, "dead"); string(d.Content.RoutingKey()) != "dead" || string(d.Content.Exchange()) != "" {
		t.Fatalf("exchange = %q, routing key = %q, want the default exchange and key dead", d.Content.Exchange(), d.Content.RoutingKey())
	}
}

func TestUnroutableDeadLetterDropped(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		for _, exchange := range []string{"nope", "amq.direct"} {
			h := brokertest.NewCluster(t, 3, 1)
			s := h.Nodes[1].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", exchange, "x-message-ttl", int32(1))})
			s.PublishTo(t, "", "q", "m", -1)
			testwait.For(t, "the message to be removed", func() bool {
				st, err := h.Nodes[0].Stat(t.Context(), h.Nodes[0].View().Queue("/", "q"))
				return err == nil && st.Ready == 0 && st.Unacked == 0
			})
			if n := h.Nodes[0].Shard(1).Stats().DeadLettered; n != 0 {
				t.Fatalf("DeadLettered = %d, want 0", n)
			}
		}
	})
}

func TestDeletedAndPurgedAreNotDeadLettered(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "dlx", "x-message-ttl", int32(1))})
		s.PublishTo(t, "", "q", "purged", -1)
		if _, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"}); err != nil {
			t.Fatal(err)
		}
		s.PublishTo(t, "", "q", "deleted", -1)
		if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
			t.Fatal(err)
		}
		s.PublishTo(t, "", "other", "expired", -1)
		testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "dead") > 0 })
		if d := s.MustGet(t, "dead"); string(d.Content.Body()) != "expired" || s.ReadyCount(t, "dead") != 0 {
			t.Fatalf("%q is among the dead letters", d.Content.Body())
		}
	})
}

func TestOriginalKeptUntilDeadLetterCommits(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		h.RemoveLeader(2)
		s := h.Nodes[2].Connect(t)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.PublishTo(t, "", "q", "m", -1)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		s.MustSettle(t, mq.Discard, in.All()[0])
		s.PublishTo(t, "", "q", "next", -1)
		testwait.For(t, "the next delivery", func() bool { return len(in.All()) == 2 })

		// The destination group has no leader. The reject is in the log, so the next leader sends the dead letter.
		h.SetLeader(1, h.Nodes[1])
		s.MustSettle(t, mq.Ack, in.All()[1])
		in.ExpectDeliveries(t, 2)

		h.SetLeader(2, h.Nodes[2])
		brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), []string{"m"})
	})
}

// As after a cluster restart: a new leader finds expired messages while the dead-letter group has no leader.
func TestExpiredCountedUntilDeadLettered(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		s := h.Nodes[2].Connect(t)
		h.RemoveLeader(2)
		const n = 100
		for i := range n {
			s.PublishTo(t, "", "q", strconv.Itoa(i), 10_000)
		}
		h.RemoveLeader(1)
		brokertest.AdvanceTime(time.Minute)
		h.SetLeader(1, h.Nodes[1])
		testwait.For(t, "expiry", func() bool { return h.Nodes[1].Shard(1).Stats().Expired == n })
		if got := s.ReadyCount(t, "q"); got != n {
			t.Errorf("ready = %d while the dead letters are pending, want %d", got, n)
		}
		if d, ok, err := s.Get(t.Context(), "q", true); ok || err != nil {
			t.Errorf("Get = %q, %v; want no expired message", d.Content.Body(), err)
		}
		h.SetLeader(2, h.Nodes[2])
		testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "q") == 0 })
		if got := s.ReadyCount(t, "dead"); got != n {
			t.Errorf("%d of %d dead letters arrived", got, n)
		}
	})
}

func TestDeadLettersArriveOnceUnderLeaderChanges(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		pub, con := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
		in, acks := brokertest.NewInbox(), brokertest.NewConfirms()
		con.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 10}, in)
		r := rand.New(rand.NewPCG(3, 4))
		const n = 300
		settled := 0
		reject := func() {
			for ds := in.All(); settled < len(ds); settled++ {
				con.MustSettle(t, mq.Discard, ds[settled])
			}
		}
		for i := range n {
			pub.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
			switch r.IntN(40) {
			case 0:
				h.SetLeader(1, h.Nodes[r.IntN(3)])
			case 1:
				h.SetLeader(2, h.Nodes[r.IntN(3)])
			case 2:
				a, b := h.Nodes[r.IntN(2)], h.Nodes[2]
				h.Disconnect(a, b)
				h.Reconnect(a, b)
			}
			reject()
		}
		dead, arrived := brokertest.NewInbox(), map[string]bool{}
		pub.MustConsume(t, mq.ConsumeSpec{Queue: "dead", NoAck: true}, dead)
		testwait.For(t, "all dead letters", func() bool {
			reject()
			for _, d := range dead.All() {
				arrived[string(d.Content.Body())] = true
			}
			return len(arrived) == n
		})
		testwait.For(t, "the originals to be removed", func() bool {
			reject()
			st, err := pub.Node.Stat(t.Context(), pub.Node.View().Queue("/", "q"))
			return err == nil && st.Ready == 0 && st.Unacked == 0
		})
		if got := len(dead.All()); got != n {
			t.Errorf("%d dead letters of %d messages", got, n)
		}
	})
}

func TestDeadLettersArriveOnceAfterLeaderCrash(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
	s := h.Nodes[1].Connect(t)
	acks := brokertest.NewConfirms()
	for i := range 200 {
		s.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i+1))
		if i == 100 {
			h.Crash(h.Nodes[0])
			h.SetLeader(mq.MetadataGroup, h.Nodes[1])
			h.SetLeader(1, h.Nodes[2])
		}
	}
	testwait.For(t, "all confirms", func() bool { return acks.Count() == 200 })
	dead, arrived := brokertest.NewInbox(), map[string]bool{}
	s.MustConsume(t, mq.ConsumeSpec{Queue: "dead", NoAck: true}, dead)
	testwait.For(t, "all dead letters", func() bool {
		for _, d := range dead.All() {
			arrived[string(d.Content.Body())] = true
		}
		return len(arrived) == 200
	})
	testwait.For(t, "the originals to be removed", func() bool {
		st, err := s.Node.Stat(t.Context(), s.Node.View().Queue("/", "q"))
		return err == nil && st.Ready == 0 && st.Unacked == 0
	})
	if got := len(dead.All()); got != 200 {
		t.Errorf("%d dead letters of 200 messages", got)
	}
}

func TestExpiryCycleEnds(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		for i, to := range []string{"b", "a"} {
			h.Nodes[i].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: []string{"a", "b"}[i], Durable: true,
				Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", to, "x-message-ttl", int32(5))})
		}
		s := h.Nodes[2].Connect(t)
		s.PublishTo(t, "", "a", "m", -1)
		testwait.For(t, "both expiries", func() bool {
			return h.Nodes[0].Shard(1).Stats().Expired == 1 && h.Nodes[1].Shard(2).Stats().Expired == 1
		})
		testwait.For(t, "both queues to be empty", func() bool {
			for _, name := range []string{"a", "b"} {
				q := s.Node.View().Queue("/", name)
				if st, err := s.Node.Stat(t.Context(), q); err != nil || st.Ready+st.Unacked > 0 {
					return false
				}
			}
			return true
		})
	})
}

func TestCycleWithRejectContinues(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "work", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "wait")})
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "wait", Durable: true,
			Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "work", "x-message-ttl", int32(2))})
		s.PublishTo(t, "", "work", "m", -1)
		for round := range int64(4) {
			testwait.For(t, "the message to be requeued", func() bool { return s.ReadyCount(t, "work") == 1 })
			d := s.MustGet(t, "work")
			if round > 0 {
				brokertest.WantDeath(t, d, "wait", address.TimedOut, round)
			}
			s.MustSettle(t, mq.Discard, d)
		}
	})
}

func TestSingleActiveNotBlockedByPendingDeadLetter(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	brokertest.SetUpDeadLettering(t, h, "x-single-active-consumer", true)
	h.RemoveLeader(2)
	s := h.Nodes[2].Connect(t)
	first, second := brokertest.NewInbox(), brokertest.NewInbox()
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, first)
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, second)
	s.PublishTo(t, "", "q", "rejected", -1)
	testwait.For(t, "delivery", func() bool { return len(first.All()) == 1 })
	s.MustSettle(t, mq.Discard, first.All()[0])
	if err := s.Cancel(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	s.PublishTo(t, "", "q", "next", -1)
	testwait.For(t, "delivery to the next consumer", func() bool { return len(second.All()) == 1 })
	if b := second.All()[0].Content.Body(); string(b) != "next" {
		t.Fatalf("body = %q, want %q", b, "next")
	}
}

// The first leader sends the dead letter and steps down before the original is removed. The next leader finds
// the handover in the log, and sends it again.
func TestDeadLetterSentByTwoLeadersArrivesOnce(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.Nodes[2].Connect(t)
		entries := h.LogLength(2)
		l := h.Groups[1]
		l.Mu.Lock()
		l.ShouldFail = func() bool { return h.LogLength(2) > entries } // fails the removal, once the dead letter has arrived
		l.Mu.Unlock()
		s.PublishTo(t, "", "q", "m", -1)
		testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
		h.SetLeader(1, h.Nodes[1])
		l.Mu.Lock()
		l.ShouldFail = nil
		l.Mu.Unlock()
		testwait.For(t, "the original to be removed", func() bool {
			st, err := s.Node.Stat(t.Context(), s.Node.View().Queue("/", "q"))
			return err == nil && st.Ready == 0 && st.Unacked == 0
		})
		if got := s.GetAll(t, "dead"); len(got) != 1 {
			t.Errorf("dead letters = %q, want exactly one", got)
		}
	})
}

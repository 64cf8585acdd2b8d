package transfer

import (
	"fmt"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/route/address"
	"warren/broker/shard/handover"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func TestDeadLetterNotDeduplicatedAgainstItself(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(arguments.DedupExchange, true, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")})
	s.PublishWithHeaders(t, "", "q", "m", brokertest.Args(format.DedupHeader, "a"))
	s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
	testwait.For(t, "the dead letter", func() bool { return s.ReadyCount(t, "q") == 1 })
	brokertest.WantDeath(t, s.MustGet(t, "q"), "q", address.Rejected, 1)
}

func TestDeadLetterRefusedByDLXQueueForwardedOnce(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t,
			mq.QueueDeclare{Name: "u", Durable: true},
			mq.QueueDeclare{Name: "t", Durable: true, Args: brokertest.Args("x-max-length", int32(1), "x-overflow", "reject-publish-dlx", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "u")},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "t")})
		s.PublishTo(t, "", "t", "fills it", -1)
		s.PublishTo(t, "", "q", "m", -1)
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		testwait.For(t, "the second dead letter", func() bool { return s.ReadyCount(t, "u") == 1 })
		s.MustSettle(t, mq.Ack, s.MustGet(t, "t")) // frees capacity, so the next attempt is the last
		h.AwaitEmpty(t, "q")
		if u, tt := s.ReadyCount(t, "u"), s.ReadyCount(t, "t"); u != 1 || tt != 0 {
			t.Errorf("queue u has %d messages and queue t has %d, want 1 and 0", u, tt)
		}
	})
}

func TestLongChainOfDedupExchanges(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(arguments.DedupExchange, true)})
	const n = 70
	for i := range n {
		s.MustChange(t, mq.ExchangeDeclare{Name: fmt.Sprint("x", i), Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10))})
		if i > 0 {
			s.MustChange(t, mq.ExchangeBind{Source: fmt.Sprint("x", i-1), Destination: fmt.Sprint("x", i)})
		}
	}
	s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: fmt.Sprint("x", n-1)})
	for range 2 {
		s.PublishWithHeaders(t, "x0", "", "m", brokertest.Args(format.DedupHeader, "a"))
	}
	if got := s.ReadyCount(t, "q"); got != 1 {
		t.Errorf("%d messages ready, want 1", got)
	}
}

func TestAtLeastOnceIgnoresRefusedMax(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		const n = handover.RefusedMax + 50
		s.MustChange(t,
			mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full", "x-dead-letter-strategy", "at-least-once")})
		acks := brokertest.NewConfirms()
		for i := range n {
			s.MustPublish(t, "q", "m", acks, uint64(i+1))
		}
		testwait.For(t, "confirms", func() bool { return acks.Count() == n })
		brokertest.AdvanceTime(2 * handover.RefusedWait)
		st, err := h.Nodes[0].Stat(t.Context(), h.Nodes[0].View().Queue("/", "q"))
		if err != nil || st.Ready+st.Unacked != n {
			t.Errorf("%d messages remain, want %d; err = %v", st.Ready+st.Unacked, n, err)
		}
	})
}

func TestAtLeastOnceWaitsForRoute(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		for _, missing := range []string{"exchange", "binding"} {
			h := brokertest.NewCluster(t, 1, 1)
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "dlx", "x-dead-letter-strategy", "at-least-once")})
			if missing == "binding" {
				s.MustChange(t, mq.ExchangeDeclare{Name: "dlx", Type: "fanout", Durable: true})
			}
			s.PublishTo(t, "", "q", "m", -1)
			shard := h.Nodes[0].Shard(1)
			testwait.For(t, "the first attempt", func() bool {
				st := shard.Status(h.Nodes[0].View().Queue("/", "q").ID)
				return st.Withdrawn > 0 && st.DeadLettering == 0
			})
			s.MustChange(t, mq.ExchangeDeclare{Name: "dlx", Type: "fanout", Durable: true}, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "dlx"})
			testwait.For(t, "the dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
			if n := shard.Stats().LettersDropped; n != 0 {
				t.Errorf("missing %s: %d dead letters dropped, want 0", missing, n)
			}
		}
	})
}

func TestUnroutableDeadLettersCounted(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "nowhere")})
		s.PublishTo(t, "", "q", "m", -1)
		testwait.For(t, "the drop to be counted", func() bool { return h.Nodes[0].Shard(1).Stats().LettersDropped == 1 })
		h.AwaitQEmpty(t)
	})
}

func TestLateAckDoesNotLeakHandoverSlot(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h)
		s := h.Nodes[2].Connect(t)
		h.RemoveLeader(2) // the dead letter cannot arrive yet
		s.PublishTo(t, "", "q", "m", -1)
		d := s.MustGet(t, "q")
		s.MustSettle(t, mq.Discard, d)
		shard := h.Nodes[0].Shard(1)
		testwait.For(t, "the dead letter to be sent", func() bool {
			st := shard.Status(d.Queue)
			return st.Withdrawn > 0 && st.DeadLettering == 0
		})
		s.MustSettle(t, mq.Ack, d) // a late ack
		h.AwaitEmpty(t, "q")
		h.SetLeader(2, h.Nodes[2])
		testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
		testwait.For(t, "the batch result", func() bool { pending, _ := h.Nodes[0].PendingBytes(2, ""); return pending == 0 })
		if n := shard.Status(d.Queue).Withdrawn; n != 0 {
			t.Errorf("Withdrawn = %d, want 0", n)
		}
	})
}

func TestLoweredDeliveryLimitSparesUnacked(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		h.AwaitLeaders(t)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-queue-type", "quorum", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		s.PublishTo(t, "", "q", "m", -1)
		for range 3 {
			s.MustSettle(t, mq.Fail, s.MustGet(t, "q"))
			testwait.For(t, "the requeue", func() bool { return s.ReadyCount(t, "q") == 1 })
		}
		d := s.MustGet(t, "q")
		if _, err := h.Nodes[0].Propose(t.Context(), brokertest.PolicyOf("^q$", "delivery-limit", int64(2))); err != nil {
			t.Fatal(err)
		}
		h.SetLeader(1, h.Nodes[1])
		s.PublishTo(t, "", "q", "next", -1) // its delivery shows that the new leader has started dispatching
		s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
		s.MustSettle(t, mq.Ack, d)
		h.AwaitEmpty(t, "q")
		if n := s.ReadyCount(t, "dead"); n != 0 {
			t.Errorf("%d dead letters of a message that was acked", n)
		}
	})
}

// A full queue with reject-publish-dlx dead-letters each message that it refuses, and the source
// sends a refused dead letter again.
func TestDeadLetterRefusedByDLXQueueArrivesOnce(t *testing.T) {
	for _, durable := range []bool{true, false} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: durable, Exclusive: !durable, Args: brokertest.DeadLetterArgs()}, mq.QueueDeclare{Name: "last", Durable: true},
				mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish-dlx",
					"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "last")})
			s.PublishTo(t, "", "q", "m", -1)
			s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
			brokertest.AdvanceTime(time.Minute)
			s.WantReady(t, "last", 1)
		})
	}
}

func TestRefusedDeadLetterNotAcceptedAfterLimitCleared(t *testing.T) {
	for _, durable := range []bool{true, false} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: durable, Exclusive: !durable, Args: brokertest.DeadLetterArgs()}, mq.QueueDeclare{Name: "last", Durable: true},
				mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "last")})
			h.Administer(brokertest.PolicyOf("^dead$", "max-length", int64(0), "overflow", "reject-publish-dlx"))
			s.PublishTo(t, "", "q", "m", -1)
			s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
			testwait.For(t, "the second dead letter", func() bool { return s.ReadyCount(t, "last") == 1 })
			h.Administer(meta.PolicyClear{VHost: "/", Name: "p"}) // before the source retries
			brokertest.AdvanceTime(time.Minute)
			s.WantReady(t, "dead", 0)
		})
	}
}

func TestRefusedMoveNotAcceptedAfterLimitCleared(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		n := h.Nodes[0]
		owner, s := h.Nodes[2].Connect(t), n.Connect(t)
		owner.MustChange(t, mq.QueueDeclare{Name: "q", Exclusive: true}, mq.QueueDeclare{Name: "last", Durable: true},
			mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "last")})
		h.Administer(brokertest.PolicyOf("^full$", "max-length", int64(0), "overflow", "reject-publish"))
		owner.PublishTo(t, "", "q", "m", -1)
		if _, err := n.Mover().Begin(&move.Order{Queue: n.View().Queue("/", "q"), To: browse.Destination{Queue: "full"}}); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the refusal", func() bool { return n.Shard(1).Stats().Refused > 0 })
		brokertest.AdvanceTime(50 * time.Millisecond)
		h.DropResults(h.Nodes[2], 1)
		h.Administer(brokertest.PolicyOf("^full$", "max-length", int64(0), "overflow", "reject-publish-dlx"))
		testwait.For(t, "the dead letter", func() bool { return s.ReadyCount(t, "last") == 1 })
		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"}) // before the source learns of the refusal
		h.Mu.Lock()
		h.DropFrame = nil
		h.Mu.Unlock()
		h.SetLeader(1, h.Nodes[1])
		brokertest.AdvanceTime(time.Minute)
		owner.WantReady(t, "q", 0)
		s.WantReady(t, "full", 0)
		s.WantReady(t, "last", 1)
	})
}

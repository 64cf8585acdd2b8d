package broker

import (
	"fmt"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/broker/route/address"
	"warren/broker/shard/handover"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// awaitEmpty waits until a queue has no messages, including those that wait to be dead-lettered.
func (h *testCluster) awaitEmpty(t *testing.T, queue string) {
	t.Helper()
	n := h.nodes[len(h.nodes)-1]
	testwait.For(t, queue+" to be empty", func() bool {
		st, err := n.Stat(t.Context(), n.View().Queue("/", queue))
		return err == nil && st.Ready == 0 && st.Unacked == 0
	})
}

func TestDeadLetterNotDeduplicatedAgainstItself(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(arguments.DedupExchange, true, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")})
	s.publishWithHeaders(t, "", "q", "m", args(format.DedupHeader, "a"))
	s.settle(t, mq.Discard, s.mustGet(t, "q"))
	testwait.For(t, "the dead letter", func() bool { return s.readyCount(t, "q") == 1 })
	wantDeath(t, s.mustGet(t, "q"), "q", address.Rejected, 1)
}

func TestDeadLetterRefusedByDLXQueueForwardedOnce(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		s.mustChange(t,
			mq.QueueDeclare{Name: "u", Durable: true},
			mq.QueueDeclare{Name: "t", Durable: true, Args: args("x-max-length", int32(1), "x-overflow", "reject-publish-dlx", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "u")},
			mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "t")})
		s.publishTo(t, "", "t", "fills it", -1)
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Discard, s.mustGet(t, "q"))
		testwait.For(t, "the second dead letter", func() bool { return s.readyCount(t, "u") == 1 })
		s.settle(t, mq.Ack, s.mustGet(t, "t")) // frees capacity, so the next attempt is the last
		h.awaitEmpty(t, "q")
		if u, tt := s.readyCount(t, "u"), s.readyCount(t, "t"); u != 1 || tt != 0 {
			t.Errorf("queue u has %d messages and queue t has %d, want 1 and 0", u, tt)
		}
	})
}

func TestLongChainOfDedupExchanges(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(arguments.DedupExchange, true)})
	const n = 70
	for i := range n {
		s.mustChange(t, mq.ExchangeDeclare{Name: fmt.Sprint("x", i), Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10))})
		if i > 0 {
			s.mustChange(t, mq.ExchangeBind{Source: fmt.Sprint("x", i-1), Destination: fmt.Sprint("x", i)})
		}
	}
	s.mustChange(t, mq.QueueBind{Queue: "q", Exchange: fmt.Sprint("x", n-1)})
	for range 2 {
		s.publishWithHeaders(t, "x0", "", "m", args(format.DedupHeader, "a"))
	}
	if got := s.readyCount(t, "q"); got != 1 {
		t.Errorf("%d messages ready, want 1", got)
	}
}

func TestAtLeastOnceIgnoresRefusedMax(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		const n = handover.RefusedMax + 50
		s.mustChange(t,
			mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish")},
			mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full", "x-dead-letter-strategy", "at-least-once")})
		acks := newConfirms()
		for i := range n {
			s.mustPublish(t, "q", "m", acks, uint64(i+1))
		}
		testwait.For(t, "confirms", func() bool { return acks.count() == n })
		shard := h.nodes[0].Shard(1)
		testwait.For(t, "all refusals and one retry", func() bool { return shard.Stats().Refused > n })
		st, err := h.nodes[0].Stat(t.Context(), h.nodes[0].View().Queue("/", "q"))
		if err != nil || st.Ready+st.Unacked != n {
			t.Errorf("%d messages remain, want %d; err = %v", st.Ready+st.Unacked, n, err)
		}
	})
}

func TestAtLeastOnceWaitsForRoute(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		for _, missing := range []string{"exchange", "binding"} {
			h := newCluster(t, 1, 1)
			s := h.nodes[0].open(t)
			s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "dlx", "x-dead-letter-strategy", "at-least-once")})
			if missing == "binding" {
				s.mustChange(t, mq.ExchangeDeclare{Name: "dlx", Type: "fanout", Durable: true})
			}
			s.publishTo(t, "", "q", "m", -1)
			shard := h.nodes[0].Shard(1)
			testwait.For(t, "the first attempt", func() bool {
				st := shard.Status(h.nodes[0].View().Queue("/", "q").ID)
				return st.Withdrawn > 0 && st.DeadLettering == 0
			})
			s.mustChange(t, mq.ExchangeDeclare{Name: "dlx", Type: "fanout", Durable: true}, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "dlx"})
			testwait.For(t, "the dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
			if n := shard.Stats().LettersDropped; n != 0 {
				t.Errorf("missing %s: %d dead letters dropped, want 0", missing, n)
			}
		}
	})
}

func TestUnroutableDeadLettersCounted(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "nowhere")})
		s.publishTo(t, "", "q", "m", -1)
		testwait.For(t, "the drop to be counted", func() bool { return h.nodes[0].Shard(1).Stats().LettersDropped == 1 })
		h.awaitQEmpty(t)
	})
}

func TestLateAckDoesNotLeakHandoverSlot(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h)
		s := h.nodes[2].open(t)
		h.removeLeader(2) // the dead letter cannot arrive yet
		s.publishTo(t, "", "q", "m", -1)
		d := s.mustGet(t, "q")
		s.settle(t, mq.Discard, d)
		shard := h.nodes[0].Shard(1)
		testwait.For(t, "the dead letter to be sent", func() bool {
			st := shard.Status(d.Queue)
			return st.Withdrawn > 0 && st.DeadLettering == 0
		})
		s.settle(t, mq.Ack, d) // a late ack
		h.awaitEmpty(t, "q")
		h.setLeader(2, h.nodes[2])
		testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
		testwait.For(t, "the batch result", func() bool { pending, _ := h.nodes[0].pendingBytes(2, ""); return pending == 0 })
		if n := shard.Status(0).DeadLettersDone; n != 0 {
			t.Errorf("DeadLettersDone = %d, want 0", n)
		}
	})
}

func TestLoweredDeliveryLimitSparesUnacked(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		h.awaitLeaders(t)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-queue-type", "quorum", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		s.publishTo(t, "", "q", "m", -1)
		for range 3 {
			s.settle(t, mq.Fail, s.mustGet(t, "q"))
			testwait.For(t, "the requeue", func() bool { return s.readyCount(t, "q") == 1 })
		}
		d := s.mustGet(t, "q")
		if _, err := h.nodes[0].Propose(t.Context(), policyOf("^q$", "delivery-limit", int64(2))); err != nil {
			t.Fatal(err)
		}
		h.setLeader(1, h.nodes[1])
		s.publishTo(t, "", "q", "next", -1) // its delivery shows that the new leader has started dispatching
		s.settle(t, mq.Ack, s.mustGet(t, "q"))
		s.settle(t, mq.Ack, d)
		h.awaitEmpty(t, "q")
		if n := s.readyCount(t, "dead"); n != 0 {
			t.Errorf("%d dead letters of a message that was acked", n)
		}
	})
}

// A full queue with reject-publish-dlx dead-letters each message that it refuses, and the source
// sends a refused dead letter again.
func TestDeadLetterRefusedByDLXQueueArrivesOnce(t *testing.T) {
	for _, durable := range []bool{true, false} {
		atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s := h.nodes[0].open(t)
			s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: durable, Exclusive: !durable, Args: deadLetterArgs()}, mq.QueueDeclare{Name: "last", Durable: true},
				mq.QueueDeclare{Name: "dead", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish-dlx",
					"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "last")})
			s.publishTo(t, "", "q", "m", -1)
			s.settle(t, mq.Discard, s.mustGet(t, "q"))
			advanceTime(time.Minute)
			s.wantReady(t, "last", 1)
		})
	}
}

func TestRefusedDeadLetterNotAcceptedAfterLimitCleared(t *testing.T) {
	for _, durable := range []bool{true, false} {
		atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s := h.nodes[0].open(t)
			s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: durable, Exclusive: !durable, Args: deadLetterArgs()}, mq.QueueDeclare{Name: "last", Durable: true},
				mq.QueueDeclare{Name: "dead", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "last")})
			h.administer(policyOf("^dead$", "max-length", int64(0), "overflow", "reject-publish-dlx"))
			s.publishTo(t, "", "q", "m", -1)
			s.settle(t, mq.Discard, s.mustGet(t, "q"))
			testwait.For(t, "the second dead letter", func() bool { return s.readyCount(t, "last") == 1 })
			h.administer(meta.PolicyClear{VHost: "/", Name: "p"}) // before the source retries
			advanceTime(time.Minute)
			s.wantReady(t, "dead", 0)
		})
	}
}

func TestRefusedMoveNotAcceptedAfterLimitCleared(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		n := h.nodes[0]
		owner, s := h.nodes[2].open(t), n.open(t)
		owner.mustChange(t, mq.QueueDeclare{Name: "q", Exclusive: true}, mq.QueueDeclare{Name: "last", Durable: true},
			mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "last")})
		h.administer(policyOf("^full$", "max-length", int64(0), "overflow", "reject-publish"))
		owner.publishTo(t, "", "q", "m", -1)
		if _, err := n.Mover().Begin(&move.Order{Queue: n.View().Queue("/", "q"), To: browse.Destination{Queue: "full"}}); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "all refusals but the last", func() bool { return n.Shard(1).Stats().Refused >= 2 })
		advanceTime(50 * time.Millisecond)
		h.administer(policyOf("^full$", "max-length", int64(0), "overflow", "reject-publish-dlx"))
		h.dropResults(h.nodes[2], 1)
		testwait.For(t, "the dead letter", func() bool { return s.readyCount(t, "last") == 1 })
		h.administer(meta.PolicyClear{VHost: "/", Name: "p"}) // before the source learns of the refusal
		h.mu.Lock()
		h.dropFrame = nil
		h.mu.Unlock()
		h.setLeader(1, h.nodes[1])
		advanceTime(time.Minute)
		owner.wantReady(t, "q", 0)
		s.wantReady(t, "full", 0)
		s.wantReady(t, "last", 1)
	})
}

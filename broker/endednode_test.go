package broker

import (
	"testing"

	"warren/internal/testwait"
	"warren/mq"
)

// A message goes to a transient and a durable queue. The transient queue is deleted when its node crashes,
// and the durable queue has the message, so the publish is confirmed.
func TestPublishConfirmedWhenOneTargetNodeCrashes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		h.awaitLeaders(t)
		s, acks := h.nodes[1].open(t), newConfirms()
		h.nodes[2].open(t).mustDeclare(t, mq.QueueDeclare{Name: "there"})
		s.mustChange(t, mq.QueueDeclare{Name: "kept", Durable: true}, mq.ExchangeDeclare{Name: "both", Type: "fanout"},
			mq.QueueBind{Queue: "kept", Exchange: "both"}, mq.QueueBind{Queue: "there", Exchange: "both"})
		resume := h.nodes[2].pause()
		publish := func(exchange, key string, tag uint64) {
			t.Helper()
			p := &mq.Publish{Content: mq.NewContent(exchange, key, []byte{0, 0}, 0), ExpirationMs: -1, Confirm: acks, Tag: tag}
			if _, err := s.Publish(t.Context(), p); err != nil {
				t.Fatal(err)
			}
			s.Flush()
		}
		publish("both", "", 1)
		publish("", "there", 2)
		testwait.For(t, "the message to be kept", func() bool { return h.nodes[1].Shard(1).Stat(s.node.View().Queue("/", "kept").ID).Ready == 1 })
		if n := acks.count(); n != 0 {
			t.Fatal("got an outcome before the node's state is known")
		}
		h.crash(h.nodes[2])
		resume()
		if _, err := h.nodes[0].Propose(t.Context(), h.nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "outcomes", func() bool { return acks.count() == 2 })
		if fanoutOutcome, transientOutcome := acks.outcome(1), acks.outcome(2); fanoutOutcome != mq.Confirmed || !transientOutcome.Nacked() {
			t.Errorf("outcomes = %v, %v; want a confirm and a nack", fanoutOutcome, transientOutcome)
		}
	})
}

// A transaction that acked the message can commit, because the message cannot be redelivered.
func TestSettlementConfirmedWhenQueueNodeCrashes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		h.awaitLeaders(t)
		h.nodes[2].open(t).mustDeclare(t, mq.QueueDeclare{Name: "there"})
		s, acks, in := h.nodes[1].open(t), newConfirms(), newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "there"}, in)
		s.publishTo(t, "", "there", "m", -1)
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
		resume := h.nodes[2].pause()
		if err := s.Settle(t.Context(), mq.Settlement{Held: []mq.Held{in.all()[0].Held()}, Confirm: acks, Tag: 1}); err != nil {
			t.Fatal(err)
		}
		s.Flush()
		h.crash(h.nodes[2])
		resume()
		if _, err := h.nodes[0].Propose(t.Context(), h.nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the outcome", func() bool { return acks.count() == 1 })
		if got := acks.outcome(1); got != mq.Confirmed {
			t.Errorf("outcome = %v, want Confirmed", got)
		}
	})
}

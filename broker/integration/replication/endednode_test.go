package replication

import (
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

// A message goes to a transient and a durable queue. The transient queue is deleted when its node crashes,
// and the durable queue has the message, so the publish is confirmed.
func TestPublishConfirmedWhenOneTargetNodeCrashes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		h.AwaitLeaders(t)
		s, acks := h.Nodes[1].Connect(t), brokertest.NewConfirms()
		h.Nodes[2].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "there"})
		s.MustChange(t, mq.QueueDeclare{Name: "kept", Durable: true}, mq.ExchangeDeclare{Name: "both", Type: "fanout"},
			mq.QueueBind{Queue: "kept", Exchange: "both"}, mq.QueueBind{Queue: "there", Exchange: "both"})
		resume := h.Nodes[2].Pause()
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
		testwait.For(t, "the message to be kept", func() bool { return h.Nodes[1].Shard(1).Stat(s.Node.View().Queue("/", "kept").ID).Ready == 1 })
		if n := acks.Count(); n != 0 {
			t.Fatal("got an outcome before the node's state is known")
		}
		h.Crash(h.Nodes[2])
		resume()
		if _, err := h.Nodes[0].Propose(t.Context(), h.Nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "outcomes", func() bool { return acks.Count() == 2 })
		if fanoutOutcome, transientOutcome := acks.Outcome(1), acks.Outcome(2); fanoutOutcome != mq.Confirmed || !transientOutcome.Nacked() {
			t.Errorf("outcomes = %v, %v; want a confirm and a nack", fanoutOutcome, transientOutcome)
		}
	})
}

// A transaction that acked the message can commit, because the message cannot be redelivered.
func TestSettlementConfirmedWhenQueueNodeCrashes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		h.AwaitLeaders(t)
		h.Nodes[2].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "there"})
		s, acks, in := h.Nodes[1].Connect(t), brokertest.NewConfirms(), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "there"}, in)
		s.PublishTo(t, "", "there", "m", -1)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		resume := h.Nodes[2].Pause()
		if err := s.Settle(t.Context(), mq.Settlement{Held: []mq.Held{in.All()[0].Held()}, Confirm: acks, Tag: 1}); err != nil {
			t.Fatal(err)
		}
		s.Flush()
		h.Crash(h.Nodes[2])
		resume()
		if _, err := h.Nodes[0].Propose(t.Context(), h.Nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the outcome", func() bool { return acks.Count() == 1 })
		if got := acks.Outcome(1); got != mq.Confirmed {
			t.Errorf("outcome = %v, want Confirmed", got)
		}
	})
}

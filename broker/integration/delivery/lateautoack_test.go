package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// These tests cover no-ack requests that time out although no node or connection has failed.

func TestNoAckGetTimeoutLosesNothing(t *testing.T) {
	for name, stall := range map[string]func(t *testing.T, h *brokertest.Cluster){
		"slow commit":   func(t *testing.T, h *brokertest.Cluster) { time.AfterFunc(10*time.Second, h.DelayCommit(t, 1)) },
		"late response": func(_ *testing.T, h *brokertest.Cluster) { time.AfterFunc(1100*time.Millisecond, h.Nodes[1].Pause()) },
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				p := h.DeclareWithMessages(t, mq.QueueDeclare{})
				h.SetLeader(1, h.Nodes[1])
				brokertest.AdvanceTime(time.Second)
				stall(t, h)
				want := uint32(brokertest.InitialMessageCount)
				if _, ok, _ := p.Get(brokertest.ShortContext(t), "q", true); ok {
					want--
				}
				brokertest.AdvanceTime(time.Minute)
				p.WantReady(t, "q", want)
			})
		})
	}
}

func TestNoAckConsumeTimeoutLosesNothing(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		p := h.DeclareWithMessages(t, mq.QueueDeclare{})
		h.SetLeader(1, h.Nodes[1])
		p.MustSettle(t, mq.Requeue, p.MustGet(t, "q")) // commits the delivered high-water mark
		brokertest.AdvanceTime(time.Second)
		time.AfterFunc(1100*time.Millisecond, h.Nodes[1].Pause())
		if _, err := p.Consume(brokertest.ShortContext(t), mq.ConsumeSpec{Queue: "q", NoAck: true}, brokertest.NewInbox()); err == nil {
			t.Fatal("Consume succeeded, want a timeout")
		}
		brokertest.AdvanceTime(time.Minute)
		p.WantReady(t, "q", brokertest.InitialMessageCount)
	})
}

func TestNoAckGetFetchesBodyAfterTimeout(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, lead, home := newLendingPair(t, 2)
		lead.Connect(t).PublishTo(t, "", "q", lentBody("1"), -1)
		time.AfterFunc(1100*time.Millisecond, holdFetches(t, home, lead))
		if _, ok, err := home.Connect(t).Get(brokertest.ShortContext(t), "q", true); !ok {
			t.Errorf("the message was removed from its queue but not received: %v", err)
		}
	})
}

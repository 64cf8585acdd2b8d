package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// A no-ack consumer has no unacknowledged messages, but its client may still be reading earlier deliveries.
// It must remain the active consumer.
func TestSingleActiveWithoutUnackedStaysActive(t *testing.T) {
	for name, changeLeader := range map[string]func(t *testing.T, h *brokertest.Cluster){
		"failover": func(_ *testing.T, h *brokertest.Cluster) {
			time.AfterFunc(10*time.Millisecond, h.Nodes[2].Pause()) // the active consumer's node resumes last
			h.SetLeader(1, h.Nodes[1])
		},
		"move": func(t *testing.T, h *brokertest.Cluster) { h.RelocateWithLag(t, h.Nodes[2], 2)() },
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewRelocationCluster(t, 3, 2)
				h.AwaitLeaders(t)
				p, activeInbox := h.Nodes[0].Connect(t), brokertest.NewInbox()
				p.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
				h.Nodes[2].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, activeInbox)
				p.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, brokertest.NewInbox())
				p.PublishTo(t, "", "q", "1", -1)
				brokertest.AdvanceTime(time.Second)
				changeLeader(t, h)
				p.PublishTo(t, "", "q", "2", -1)
				brokertest.AdvanceTime(time.Second)
				brokertest.WantBodies(t, activeInbox, "12")
			})
		})
	}
}

func TestFormerActiveConsumerStaysInactiveAfterFailover(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		p, formerInbox, activeInbox := h.Nodes[0].Connect(t), brokertest.NewInbox(), brokertest.NewInbox()
		p.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
		h.Nodes[2].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, formerInbox)
		p.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, activeInbox)
		p.PublishTo(t, "", "q", "1", -1)
		brokertest.AdvanceTime(time.Second)
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		h.SetLeader(1, h.Nodes[1])
		p.PublishTo(t, "", "q", "2", -1)
		brokertest.AdvanceTime(time.Second)
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		brokertest.AdvanceTime(time.Second)
		time.AfterFunc(100*time.Millisecond, h.Nodes[2].Pause())
		h.SetLeader(1, h.Nodes[0])
		p.PublishTo(t, "", "q", "3", -1)
		brokertest.AdvanceTime(time.Second)
		brokertest.WantDelivered(t, activeInbox, "2", "3")
	})
}

// The active consumer stays active even if its only delivery has a seq no higher than the last delivery to
// the formerly active consumer.
func TestSingleActiveStaysActiveRegardlessOfSeqs(t *testing.T) {
	for name, changeLeader := range map[string]func(t *testing.T, h *brokertest.Cluster){
		"failover": func(_ *testing.T, h *brokertest.Cluster) {
			time.AfterFunc(100*time.Millisecond, h.Nodes[2].Pause())
			h.SetLeader(1, h.Nodes[0])
		},
		"move": func(t *testing.T, h *brokertest.Cluster) { h.RelocateWithLag(t, h.Nodes[2], 2)() },
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				p, formerInbox, activeInbox := h.Nodes[0].Connect(t), brokertest.NewInbox(), brokertest.NewInbox()
				p.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
				h.Nodes[2].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q"}, formerInbox)
				p.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, activeInbox)
				p.PublishTo(t, "", "q", "1", -1)
				brokertest.AdvanceTime(time.Second)
				h.Disconnect(h.Nodes[1], h.Nodes[2])
				h.SetLeader(1, h.Nodes[1])
				brokertest.AdvanceTime(time.Second)
				h.Reconnect(h.Nodes[1], h.Nodes[2])
				brokertest.AdvanceTime(time.Second)
				brokertest.WantDelivered(t, activeInbox, "1")
				changeLeader(t, h)
				p.PublishTo(t, "", "q", "2", -1)
				brokertest.AdvanceTime(time.Second)
				brokertest.WantDelivered(t, activeInbox, "1", "2")
			})
		})
	}
}

// The same leader has served both consumers. The active consumer's only delivery is a redelivery of a message
// that the formerly active consumer held.
func TestConsumerOfEndedIncarnationStaysInactiveAfterFailover(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		p, lostNode, activeInbox := h.Nodes[0].Connect(t), h.Nodes[2], brokertest.NewInbox()
		p.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
		lostNode.Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		p.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, activeInbox)
		p.PublishTo(t, "", "q", "1", -1)
		brokertest.AdvanceTime(time.Second)
		h.Disconnect(h.Nodes[0], lostNode)
		h.EndIncarnation(t, lostNode, 2*time.Second)
		brokertest.AdvanceTime(time.Second)
		h.Reconnect(h.Nodes[0], lostNode)
		brokertest.AdvanceTime(5 * time.Second)
		brokertest.WantDelivered(t, activeInbox, "1")
		time.AfterFunc(100*time.Millisecond, lostNode.Pause())
		h.SetLeader(1, h.Nodes[1])
		p.PublishTo(t, "", "q", "2", -1)
		brokertest.AdvanceTime(time.Second)
		brokertest.WantDelivered(t, activeInbox, "1", "2")
	})
}

// The formerly active consumer never settled a message that its successor also received.
func TestFormerActiveConsumerWithStaleUnackedStaysInactive(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		p, activeInbox := h.Nodes[1].Connect(t), brokertest.NewInbox()
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
		h.Nodes[2].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		p.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, activeInbox)
		p.PublishTo(t, "", "q", "1", -1)
		brokertest.AdvanceTime(time.Second)
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		h.SetLeader(1, h.Nodes[1])
		brokertest.AdvanceTime(time.Second)
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		brokertest.AdvanceTime(time.Second)
		brokertest.WantDelivered(t, activeInbox, "1")
		time.AfterFunc(100*time.Millisecond, h.Nodes[1].Pause()) // the active consumer's node resumes last
		h.SetLeader(1, h.Nodes[0])
		brokertest.AdvanceTime(time.Second)
		p.MustSettle(t, mq.Ack, activeInbox.All()...)
		p.PublishTo(t, "", "q", "2", -1)
		brokertest.AdvanceTime(time.Second)
		brokertest.WantDelivered(t, activeInbox, "1", "2")
	})
}

package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/tuning"
	"warren/mq"
)

// A consumer resumes late. The new leader refuses it until an exclusive consumer, which attached in the
// meantime, is cancelled.
func TestRefusedConsumerKeepsCredit(t *testing.T) {
	for name, c := range map[string]struct {
		linkMessages int
		revokeCredit func(t *testing.T, s *brokertest.Client, id mq.ConsumerID)
		grantCredit  func(t *testing.T, s *brokertest.Client, id mq.ConsumerID)
	}{
		"channel credit": {
			revokeCredit: func(t *testing.T, s *brokertest.Client, id mq.ConsumerID) { s.Resize(t.Context(), id, 0, mq.NoCredit) },
			grantCredit:  func(t *testing.T, s *brokertest.Client, id mq.ConsumerID) { s.Resize(t.Context(), id, 0, 0) },
		},
		"link credit": {
			linkMessages: 1,
			revokeCredit: func(*testing.T, *brokertest.Client, mq.ConsumerID) {},
			grantCredit:  func(_ *testing.T, s *brokertest.Client, id mq.ConsumerID) { s.Drained(id, 1, 100) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithLimits(t, tuning.Limits{LinkMessages: c.linkMessages}, func(t *testing.T, h *brokertest.Cluster) {
				p, s, in := h.Nodes[0].Connect(t), h.Nodes[2].Connect(t), brokertest.NewInbox()
				p.MustDeclare(t, brokertest.DurableQueue)
				id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				p.PublishTo(t, "", "q", "1", -1)
				brokertest.WantDelivered(t, in, "1")
				c.revokeCredit(t, s, id)
				h.Disconnect(h.Nodes[1], h.Nodes[2])
				h.SetLeader(1, h.Nodes[1])
				exclusive := p.MustConsume(t, mq.ConsumeSpec{Queue: "q", Exclusive: true, Credit: mq.NoCredit}, brokertest.NewInbox())
				h.Reconnect(h.Nodes[1], h.Nodes[2])
				brokertest.AdvanceTime(time.Second)
				c.grantCredit(t, s, id)
				brokertest.AdvanceTime(time.Second)
				p.CancelAsync(t, exclusive)()
				p.PublishTo(t, "", "q", "2", -1)
				brokertest.AdvanceTime(time.Second)
				brokertest.WantDelivered(t, in, "1", "2")
			})
		})
	}
}

func TestDisconnectedRefusedConsumerPreventsAutoDelete(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		p, s, in := h.Nodes[0].Connect(t), h.Nodes[2].Connect(t), brokertest.NewInbox()
		p.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		h.SetLeader(1, h.Nodes[1])
		exclusive := p.MustConsume(t, mq.ConsumeSpec{Queue: "q", Exclusive: true, Credit: mq.NoCredit}, brokertest.NewInbox())
		p.PublishTo(t, "", "q", "1", -1)
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		brokertest.AdvanceTime(time.Second)
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		p.CancelAsync(t, exclusive)()
		brokertest.AdvanceTime(time.Second)
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		brokertest.AdvanceTime(time.Second)
		brokertest.WantDelivered(t, in, "1")
	})
}

package broker

import (
	"testing"
	"time"

	"warren/internal/tuning"
	"warren/mq"
)

// A consumer resumes late. The new leader refuses it until an exclusive consumer, which attached in the
// meantime, is cancelled.
func TestRefusedConsumerKeepsCredit(t *testing.T) {
	for name, c := range map[string]struct {
		linkMessages int
		revokeCredit func(t *testing.T, s *client, id mq.ConsumerID)
		grantCredit  func(t *testing.T, s *client, id mq.ConsumerID)
	}{
		"channel credit": {
			revokeCredit: func(t *testing.T, s *client, id mq.ConsumerID) { s.Resize(t.Context(), id, 0, mq.NoCredit) },
			grantCredit:  func(t *testing.T, s *client, id mq.ConsumerID) { s.Resize(t.Context(), id, 0, 0) },
		},
		"link credit": {
			linkMessages: 1,
			revokeCredit: func(*testing.T, *client, mq.ConsumerID) {},
			grantCredit:  func(_ *testing.T, s *client, id mq.ConsumerID) { s.Drained(id, 1, 100) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLimits(t, tuning.Limits{LinkMessages: c.linkMessages}, func(t *testing.T, h *testCluster) {
				p, s, in := h.nodes[0].open(t), h.nodes[2].open(t), newInbox()
				p.mustDeclare(t, durableQueue)
				id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				p.publishTo(t, "", "q", "1", -1)
				wantDelivered(t, in, "1")
				c.revokeCredit(t, s, id)
				h.disconnect(h.nodes[1], h.nodes[2])
				h.setLeader(1, h.nodes[1])
				exclusive := p.mustConsume(t, mq.ConsumeSpec{Queue: "q", Exclusive: true, Credit: mq.NoCredit}, newInbox())
				h.reconnect(h.nodes[1], h.nodes[2])
				advanceTime(time.Second)
				c.grantCredit(t, s, id)
				advanceTime(time.Second)
				p.cancelAsync(t, exclusive)()
				p.publishTo(t, "", "q", "2", -1)
				advanceTime(time.Second)
				wantDelivered(t, in, "1", "2")
			})
		})
	}
}

func TestDisconnectedRefusedConsumerPreventsAutoDelete(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		p, s, in := h.nodes[0].open(t), h.nodes[2].open(t), newInbox()
		p.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.disconnect(h.nodes[1], h.nodes[2])
		h.setLeader(1, h.nodes[1])
		exclusive := p.mustConsume(t, mq.ConsumeSpec{Queue: "q", Exclusive: true, Credit: mq.NoCredit}, newInbox())
		p.publishTo(t, "", "q", "1", -1)
		h.reconnect(h.nodes[1], h.nodes[2])
		advanceTime(time.Second)
		h.disconnect(h.nodes[1], h.nodes[2])
		p.cancelAsync(t, exclusive)()
		advanceTime(time.Second)
		h.reconnect(h.nodes[1], h.nodes[2])
		advanceTime(time.Second)
		wantDelivered(t, in, "1")
	})
}

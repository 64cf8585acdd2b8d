package delivery

import (
	"testing"

	"warren/broker/brokertest"
	"warren/mq"
)

// A channel that closes or lacks credit returns, as mq.Unsent, the deliveries that its client never received.
func TestOvertakenUnsentFlaggedRedelivered(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, closingInbox, otherInbox := h.Nodes[1].Connect(t), brokertest.NewInbox(), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.PublishNumbers(t, "q", 2)
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, closingInbox)
		brokertest.WantBodies(t, closingInbox, "0")
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.MustSettle(t, mq.Unsent, closingInbox.All()...)
		brokertest.WantBodies(t, otherInbox, "10")
		if !otherInbox.All()[1].Redelivered {
			t.Error("a message delivered out of order is not flagged as redelivered")
		}
	})
}

func TestUnsentInOrderNotFlaggedRedelivered(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		s, in := brokertest.NewCluster(t, 3, 1).Nodes[1].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.PublishNumbers(t, "q", 3)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		brokertest.WantBodies(t, in, "012")
		s.MustSettle(t, mq.Unsent, in.All()[1:]...)
		brokertest.WantBodies(t, in, "01212")
		for _, d := range in.All() {
			if d.Redelivered {
				t.Errorf("%q is marked as redelivered", d.Content.Body())
			}
		}
	})
}

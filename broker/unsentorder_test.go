package broker

import (
	"testing"

	"warren/mq"
)

// A channel that closes or lacks credit returns, as mq.Unsent, the deliveries that its client never received.
func TestOvertakenUnsentFlaggedRedelivered(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newUnsentCluster(t, false)
		s, closingInbox, otherInbox := h.nodes[1].open(t), newInbox(), newInbox()
		s.mustDeclare(t, durableQueue)
		s.publishNumbers(t, "q", 2)
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, closingInbox)
		wantBodies(t, closingInbox, "0")
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.settle(t, mq.Unsent, closingInbox.all()...)
		wantBodies(t, otherInbox, "10")
		if !otherInbox.all()[1].Redelivered {
			t.Error("a message delivered out of order is not flagged as redelivered")
		}
	})
}

func TestUnsentInOrderNotFlaggedRedelivered(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s, in := newUnsentCluster(t, false).nodes[1].open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		s.publishNumbers(t, "q", 3)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		wantBodies(t, in, "012")
		s.settle(t, mq.Unsent, in.all()[1:]...)
		wantBodies(t, in, "01212")
		for _, d := range in.all() {
			if d.Redelivered {
				t.Errorf("%q is marked as redelivered", d.Content.Body())
			}
		}
	})
}

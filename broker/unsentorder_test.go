package broker

import (
	"testing"

	"warren/mq"
)

// A channel that closes or lacks credit returns the deliveries that its client never got.
func TestOvertakenUnsentFlaggedRedelivered(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newUnsentCluster(t, false)
		s, closing, other := h.nodes[1].open(t), newInbox(), newInbox()
		s.mustDeclare(t, durable)
		s.publishNumbers(t, "q", 2)
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, closing)
		wantBodies(t, closing, "0")
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, other)
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.settle(t, mq.Unsent, closing.all()...)
		wantBodies(t, other, "10")
		if !other.all()[1].Redelivered {
			t.Error("a first delivery comes after that of a later message")
		}
	})
}

func TestUnsentInOrderNotFlaggedRedelivered(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s, in := newUnsentCluster(t, false).nodes[1].open(t), newInbox()
		s.mustDeclare(t, durable)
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

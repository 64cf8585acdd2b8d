package broker

import (
	"testing"
	"time"

	"warren/mq"
)

// The new leader commits the publish while it still waits for another node to resume.
func TestCancelComesAfterAnEarlierPublishDuringAFailover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s, in := h.nodes[0].open(t), newInbox()
		s.mustDeclare(t, durable)
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		pass(time.Second)
		time.AfterFunc(100*time.Millisecond, h.nodes[2].pause())
		h.lead(1, h.nodes[1])
		s.mustPublish(t, "q", "m", nil, 0)
		if err := s.AwaitPublishes(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.cancelling(t, id)()
		pass(time.Second)
		wantBodies(t, in, "m")
	})
}

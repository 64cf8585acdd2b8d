package broker

import (
	"testing"
	"time"

	"warren/mq"
)

// The new leader commits the publish while it still waits for another node to resume.
func TestCancelFollowsEarlierPublishDuringFailover(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s, in := h.nodes[0].open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		advanceTime(time.Second)
		time.AfterFunc(100*time.Millisecond, h.nodes[2].pause())
		h.setLeader(1, h.nodes[1])
		s.mustPublish(t, "q", "m", nil, 0)
		if err := s.AwaitPublishes(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.cancelAsync(t, id)()
		advanceTime(time.Second)
		wantBodies(t, in, "m")
	})
}

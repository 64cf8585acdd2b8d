package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// The new leader commits the publish while it still waits for another node to resume.
func TestCancelFollowsEarlierPublishDuringFailover(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		brokertest.AdvanceTime(time.Second)
		time.AfterFunc(100*time.Millisecond, h.Nodes[2].Pause())
		h.SetLeader(1, h.Nodes[1])
		s.MustPublish(t, "q", "m", nil, 0)
		if err := s.AwaitPublishes(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.CancelAsync(t, id)()
		brokertest.AdvanceTime(time.Second)
		brokertest.WantBodies(t, in, "m")
	})
}

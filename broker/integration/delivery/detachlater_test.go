package delivery

import (
	"context"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/mq"
)

// The leader of the queue's new group learns of the relocation late, and refuses to detach the consumer until
// then.
func TestSuccessorServedAfterDelayedDetach(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		h.AwaitLeaders(t)
		h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-single-active-consumer", true)})
		s, in, successorInbox := h.Nodes[2].Connect(t), brokertest.NewInbox(), brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, successorInbox)
		brokertest.AdvanceTime(time.Second)
		s.MustSettle(t, mq.Ack, in.All()...)
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		catchUp := h.RelocateWithLag(t, h.Nodes[1], 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if s.Cancel(ctx, id) == nil {
			t.Fatal("Cancel succeeded, want a timeout")
		}
		brokertest.AdvanceTime(4 * peer.ChangeWait)
		catchUp()
		s.PublishTo(t, "", "q", "m", -1)
		brokertest.AdvanceTime(time.Minute)
		brokertest.WantBodies(t, successorInbox, "m")
	})
}

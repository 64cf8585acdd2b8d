package broker

import (
	"context"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/mq"
)

// The leader of the queue's new group learns of the relocation late, and refuses to detach the consumer until
// then.
func TestSuccessorServedAfterDelayedDetach(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 3, 2)
		h.awaitLeaders(t)
		h.declareWithMessages(t, mq.QueueDeclare{Args: args("x-single-active-consumer", true)})
		s, in, successorInbox := h.nodes[2].open(t), newInbox(), newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, successorInbox)
		advanceTime(time.Second)
		s.settle(t, mq.Ack, in.all()...)
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		catchUp := h.relocateWithLag(t, h.nodes[1], 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if s.Cancel(ctx, id) == nil {
			t.Fatal("Cancel succeeded, want a timeout")
		}
		advanceTime(4 * peer.ChangeWait)
		catchUp()
		s.publishTo(t, "", "q", "m", -1)
		advanceTime(time.Minute)
		wantBodies(t, successorInbox, "m")
	})
}

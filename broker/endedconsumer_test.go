package broker

import (
	"context"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// These tests end a consumer while the queue's leader serves no requests for the queue.

// stallRelocation begins to relocate "q" from group 1 to group 2, and stalls the relocation. The queue
// answers no request until the returned function cancels the relocation.
func (h *testCluster) stallRelocation(t *testing.T) (cancelRelocation func()) {
	t.Helper()
	delayedStep := h.delayStep(queue.StepActivate)
	relocationDone := h.startRelocation(t, h.nodes[0], 2)
	arrive := <-delayedStep
	catchUp := h.lag(mq.MetadataGroup, h.nodes[0]) // node 0 leads the queue's group
	return func() {
		catchUp()
		if q := h.nodes[0].View().Queue("/", "q"); q.Leaving != nil {
			if _, err := h.nodes[0].Propose(t.Context(), meta.QueueRelocate{ID: q.ID, Attempt: q.Leaving.Attempt, Abort: true}); err != nil {
				t.Error(err)
			}
		}
		arrive()
		<-relocationDone
	}
}

// closeConnection pauses the consumer and closes the session, as a closing connection does.
func (s *client) closeConnection(t *testing.T, id mq.ConsumerID) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	_, _ = s.Pause(ctx, id), s.Close() // the connection ends whether or not the leader responds
}

func TestNoDeliveryToNoAckConsumerClosedDuringRelocation(t *testing.T) {
	for name, stall := range map[string]func(t *testing.T, h *testCluster) (unblock func()){
		"relocation cancelled":          func(t *testing.T, h *testCluster) func() { return h.stallRelocation(t) },
		"new leader has stale metadata": func(t *testing.T, h *testCluster) func() { return h.relocateWithLag(t, h.nodes[1], 2) },
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newRelocationCluster(t, 3, 2)
				h.awaitLeaders(t)
				p, s, in := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[2].open(t), newInbox()
				id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
				advanceTime(time.Second)
				unblock := stall(t, h)
				s.closeConnection(t, id)
				acks := newConfirms()
				time.AfterFunc(time.Millisecond, unblock)
				p.mustPublish(t, "q", "late", acks, 1)
				advanceTime(time.Minute)
				if acks.outcome(1) != mq.Confirmed {
					t.Fatalf("the publish ended with %v, want Confirmed", acks.outcome(1))
				}
				p.wantReady(t, "q", 1)
			})
		})
	}
}

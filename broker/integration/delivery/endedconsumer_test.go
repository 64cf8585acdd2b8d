package delivery

import (
	"context"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// These tests end a consumer while the queue's leader serves no requests for the queue.

// stallRelocation begins to relocate "q" from group 1 to group 2, and stalls the relocation. The queue
// answers no request until the returned function cancels the relocation.
func stallRelocation(t *testing.T, h *brokertest.Cluster) (cancelRelocation func()) {
	t.Helper()
	delayedStep := h.DelayStep(queue.StepActivate)
	relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
	arrive := <-delayedStep
	catchUp := h.Lag(mq.MetadataGroup, h.Nodes[0]) // node 0 leads the queue's group
	return func() {
		catchUp()
		if q := h.Nodes[0].View().Queue("/", "q"); q.Leaving != nil {
			if _, err := h.Nodes[0].Propose(t.Context(), meta.QueueRelocate{ID: q.ID, Attempt: q.Leaving.Attempt, Abort: true}); err != nil {
				t.Error(err)
			}
		}
		arrive()
		<-relocationDone
	}
}

// closeConnection pauses the consumer and closes the session, as a closing connection does.
func closeConnection(t *testing.T, s *brokertest.Client, id mq.ConsumerID) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	_, _ = s.Pause(ctx, id), s.Close() // the connection ends whether or not the leader responds
}

func TestNoDeliveryToNoAckConsumerClosedDuringRelocation(t *testing.T) {
	for name, stall := range map[string]func(t *testing.T, h *brokertest.Cluster) (unblock func()){
		"relocation cancelled":          func(t *testing.T, h *brokertest.Cluster) func() { return stallRelocation(t, h) },
		"new leader has stale metadata": func(t *testing.T, h *brokertest.Cluster) func() { return h.RelocateWithLag(t, h.Nodes[1], 2) },
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewRelocationCluster(t, 3, 2)
				h.AwaitLeaders(t)
				p, s, in := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[2].Connect(t), brokertest.NewInbox()
				id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
				brokertest.AdvanceTime(time.Second)
				unblock := stall(t, h)
				closeConnection(t, s, id)
				acks := brokertest.NewConfirms()
				time.AfterFunc(time.Millisecond, unblock)
				p.MustPublish(t, "q", "late", acks, 1)
				brokertest.AdvanceTime(time.Minute)
				if acks.Outcome(1) != mq.Confirmed {
					t.Fatalf("the publish ended with %v, want Confirmed", acks.Outcome(1))
				}
				p.WantReady(t, "q", 1)
			})
		})
	}
}

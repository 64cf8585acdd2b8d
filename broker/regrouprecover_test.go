package broker

import (
	"fmt"
	"testing"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// loseArrival gives "q" the state that warren recover can leave: the metadata have the end of its move to
// group 2, and that group's log has its messages but not the last step.
func (h *testCluster) loseArrival(t *testing.T) {
	t.Helper()
	held := h.delayStep(queue.Arrive)
	ended := h.startRegroup(t, h.nodes[0], 2)
	<-held
	q := h.nodes[0].View().Queue("/", "q")
	if _, err := h.nodes[0].Propose(t.Context(), meta.QueueRegroup{ID: q.ID, Attempt: q.Leaving.Attempt}); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
}

func TestAQueueWhoseArrivalWasLostServesTheMessagesThatWereCopied(t *testing.T) {
	atRegroupLevels(t, 2, func(t *testing.T, h *testCluster) {
		s := h.stock(t, mq.QueueDeclare{})
		h.loseArrival(t)
		s.publishTo(t, "", "q", fmt.Sprint(stocked), -1)
		for i := range stocked + 1 {
			if d := s.mustGet(t, "q"); string(d.Content.Body()) != fmt.Sprint(i) || d.Redelivered != (i < stocked) {
				t.Errorf("message %d is %q, redelivered %v", i, d.Content.Body(), d.Redelivered)
			}
		}
	})
}

// No client uses the queue, so only the arrival itself can start its timer.
func TestMessagesExpireInAQueueWhoseArrivalWasLost(t *testing.T) {
	atRegroupLevels(t, 2, func(t *testing.T, h *testCluster) {
		s := h.stock(t, mq.QueueDeclare{})
		s.drain(t, "q")
		s.publishTo(t, "", "q", "expires", 500)
		h.loseArrival(t)
		id := h.nodes[0].View().Queue("/", "q").ID
		eventually(t, "the message to expire", func() bool { return h.nodes[1].state(t, 2).Queue(id).Bare() })
	})
}

package broker

import (
	"fmt"
	"testing"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/testwait"
	"warren/mq"
)

// simulateLostArrival puts "q" in a state that "warren recover" can produce: the metadata show that its
// relocation to group 2 has completed, and that group's log has the messages but not the final StepActivate.
func (h *testCluster) simulateLostArrival(t *testing.T) {
	t.Helper()
	delayedStep := h.delayStep(queue.StepActivate)
	relocationDone := h.startRelocation(t, h.nodes[0], 2)
	<-delayedStep
	q := h.nodes[0].View().Queue("/", "q")
	if _, err := h.nodes[0].Propose(t.Context(), meta.QueueRelocate{ID: q.ID, Attempt: q.Leaving.Attempt}); err != nil {
		t.Fatal(err)
	}
	if err := <-relocationDone; err != nil {
		t.Fatal(err)
	}
}

func TestLostArrivalServesCopiedMessages(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s := h.declareWithMessages(t, mq.QueueDeclare{})
		h.simulateLostArrival(t)
		s.publishTo(t, "", "q", fmt.Sprint(initialMessageCount), -1)
		for i := range initialMessageCount + 1 {
			if d := s.mustGet(t, "q"); string(d.Content.Body()) != fmt.Sprint(i) || d.Redelivered != (i < initialMessageCount) {
				t.Errorf("message %d is %q, redelivered %v", i, d.Content.Body(), d.Redelivered)
			}
		}
	})
}

// No client uses the queue, so only the end of the relocation can start its expiry timer.
func TestLostArrivalExpiresMessages(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s := h.declareWithMessages(t, mq.QueueDeclare{})
		s.drain(t, "q")
		s.publishTo(t, "", "q", "expires", 500)
		h.simulateLostArrival(t)
		id := h.nodes[0].View().Queue("/", "q").ID
		testwait.For(t, "the message to expire", func() bool { return h.nodes[1].state(t, 2).Queue(id).HasNoContent() })
	})
}

// simulateLostRelocation puts "q" in a state that "warren recover" can produce: the metadata show a
// relocation, but neither group's log has any of its steps.
func (h *testCluster) simulateLostRelocation(t *testing.T, to mq.GroupID) mq.QueueID {
	t.Helper()
	id := h.nodes[0].View().Queue("/", "q").ID
	h.mustPropose(t, meta.QueueLeave{ID: id, To: to})
	h.mustPropose(t, meta.QueueRelocate{ID: id, Attempt: h.nodes[0].View().QueueByID(id).Leaving.Attempt})
	return id
}

func TestLostDepartureRemovesOldCopy(t *testing.T) {
	for name, earlierMoves := range map[string][]mq.GroupID{"first move": nil, "later move": {2, 1}} {
		t.Run(name, func(t *testing.T) {
			atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				move := func(to mq.GroupID) {
					if err := h.relocateQueue(t, h.nodes[0], "q", to); err != nil {
						t.Fatal(err)
					}
				}
				s := h.declareWithMessages(t, mq.QueueDeclare{Args: args("x-dead-letter-exchange", "missing", "x-dead-letter-strategy", "at-least-once")})
				for _, g := range earlierMoves {
					move(g)
				}
				s.drain(t, "q")
				s.publishTo(t, "", "q", "waits for its exchange", 0)
				s.publishTo(t, "", "q", "ready", -1)
				h.runMaintenance(t)
				id := h.simulateLostRelocation(t, 2)
				h.runMaintenance(t)
				if old := h.nodes[1].state(t, 1).Queue(id); !old.HasNoContent() || old.HasHandovers() {
					t.Fatalf("the former group keeps %d messages", old.Count())
				}
				s.publishTo(t, "", "q", "new", -1)
				move(1)
				if d := s.mustGet(t, "q"); string(d.Content.Body()) != "new" {
					t.Errorf("after moving back, the queue has %q, want only the new message", d.Content.Body())
				}
			})
		})
	}
}

// To a leader with stale metadata, the queue's only copy looks like one left behind by a relocation.
func TestStaleLeaderKeepsQueueAfterLostArrival(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, laggingNode := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[2]
		h.setLeader(2, h.nodes[1])
		catchUp := h.lag(mq.MetadataGroup, laggingNode)
		h.simulateLostRelocation(t, 2)
		s.publishTo(t, "", "q", "new", -1)
		h.setLeader(2, laggingNode)
		h.runMaintenance(t)
		catchUp()
		h.runMaintenance(t)
		if d := s.mustGet(t, "q"); string(d.Content.Body()) != "new" {
			t.Errorf("the queue has %q, want %q", d.Content.Body(), "new")
		}
	})
}

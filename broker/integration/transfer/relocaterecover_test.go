package transfer

import (
	"fmt"
	"testing"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/testwait"
	"warren/mq"
)

// simulateLostArrival puts "q" in a state that "warren recover" can produce: the metadata show that its
// relocation to group 2 has completed, and that group's log has the messages but not the final StepActivate.
func simulateLostArrival(t *testing.T, h *brokertest.Cluster) {
	t.Helper()
	delayedStep := h.DelayStep(queue.StepActivate)
	relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
	<-delayedStep
	q := h.Nodes[0].View().Queue("/", "q")
	if _, err := h.Nodes[0].Propose(t.Context(), meta.QueueRelocate{ID: q.ID, Attempt: q.Leaving.Attempt}); err != nil {
		t.Fatal(err)
	}
	if err := <-relocationDone; err != nil {
		t.Fatal(err)
	}
}

func TestLostArrivalServesCopiedMessages(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := h.DeclareWithMessages(t, mq.QueueDeclare{})
		simulateLostArrival(t, h)
		s.PublishTo(t, "", "q", fmt.Sprint(brokertest.InitialMessageCount), -1)
		for i := range brokertest.InitialMessageCount + 1 {
			if d := s.MustGet(t, "q"); string(d.Content.Body()) != fmt.Sprint(i) || d.Redelivered != (i < brokertest.InitialMessageCount) {
				t.Errorf("message %d is %q, redelivered %v", i, d.Content.Body(), d.Redelivered)
			}
		}
	})
}

// No client uses the queue, so only the end of the relocation can start its expiry timer.
func TestLostArrivalExpiresMessages(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := h.DeclareWithMessages(t, mq.QueueDeclare{})
		s.Drain(t, "q")
		s.PublishTo(t, "", "q", "expires", 500)
		simulateLostArrival(t, h)
		id := h.Nodes[0].View().Queue("/", "q").ID
		testwait.For(t, "the message to expire", func() bool { return h.Nodes[1].State(t, 2).Queue(id).HasNoContent() })
	})
}

// simulateLostRelocation puts "q" in a state that "warren recover" can produce: the metadata show a
// relocation, but neither group's log has any of its steps.
func simulateLostRelocation(t *testing.T, h *brokertest.Cluster, to mq.GroupID) mq.QueueID {
	t.Helper()
	id := h.Nodes[0].View().Queue("/", "q").ID
	h.MustPropose(t, meta.QueueLeave{ID: id, To: to})
	h.MustPropose(t, meta.QueueRelocate{ID: id, Attempt: h.Nodes[0].View().QueueByID(id).Leaving.Attempt})
	return id
}

func TestLostDepartureRemovesOldCopy(t *testing.T) {
	for name, earlierMoves := range map[string][]mq.GroupID{"first move": nil, "later move": {2, 1}} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				move := func(to mq.GroupID) {
					if err := h.RelocateQueue(t, h.Nodes[0], "q", to); err != nil {
						t.Fatal(err)
					}
				}
				s := h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-dead-letter-exchange", "missing", "x-dead-letter-strategy", "at-least-once")})
				for _, g := range earlierMoves {
					move(g)
				}
				s.Drain(t, "q")
				s.PublishTo(t, "", "q", "waits for its exchange", 0)
				s.PublishTo(t, "", "q", "ready", -1)
				runMaintenance(t, h)
				id := simulateLostRelocation(t, h, 2)
				runMaintenance(t, h)
				if old := h.Nodes[1].State(t, 1).Queue(id); !old.HasNoContent() || old.HasHandovers() {
					t.Fatalf("the former group keeps %d messages", old.Count())
				}
				s.PublishTo(t, "", "q", "new", -1)
				move(1)
				if d := s.MustGet(t, "q"); string(d.Content.Body()) != "new" {
					t.Errorf("after moving back, the queue has %q, want only the new message", d.Content.Body())
				}
			})
		})
	}
}

// To a leader with stale metadata, the queue's only copy looks like one left behind by a relocation.
func TestStaleLeaderKeepsQueueAfterLostArrival(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, laggingNode := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[2]
		h.SetLeader(2, h.Nodes[1])
		catchUp := h.Lag(mq.MetadataGroup, laggingNode)
		simulateLostRelocation(t, h, 2)
		s.PublishTo(t, "", "q", "new", -1)
		h.SetLeader(2, laggingNode)
		runMaintenance(t, h)
		catchUp()
		runMaintenance(t, h)
		if d := s.MustGet(t, "q"); string(d.Content.Body()) != "new" {
			t.Errorf("the queue has %q, want %q", d.Content.Body(), "new")
		}
	})
}

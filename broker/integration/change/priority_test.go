package change

import (
	"fmt"
	"testing"

	"warren/broker/brokertest"
	"warren/mq"
)

const maxPriority = "x-max-priority"

// publishPriorities publishes a message for each priority. Its body has the priority and its position.
func publishPriorities(t *testing.T, s *brokertest.Client, priorities ...int) {
	for i, priority := range priorities {
		s.PublishPriority(t, "q", fmt.Sprintf("p%d#%d", priority, i), priority, -1)
	}
}

func TestPrioritiesSortPresentAndReturnedMessages(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := declare(t, h)
		publishPriorities(t, s, 1, 5, 1, 9, 5)
		returned, held := s.MustGet(t, "q"), s.MustGet(t, "q")
		s.MustSettle(t, mq.Requeue, returned)

		h.Nodes[1].SetArgs(t, maxPriority, int64(9))
		s.MustSettle(t, mq.Requeue, held)
		wantQueue(t, s, "p9#3", "p5#1", "p5#4", "p1#0", "p1#2")
	})
}

func TestQueueWithoutPrioritiesReturnsToOrderOfArrival(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := declare(t, h, maxPriority, int32(9))
		publishPriorities(t, s, 1, 5, 9, 5)
		s.MustSettle(t, mq.Requeue, s.MustGet(t, "q"))

		h.Nodes[1].UnsetArgs(t, maxPriority)
		wantQueue(t, s, "p1#0", "p5#1", "p9#2", "p5#3")
	})
}

// The stored marks are by rank, and the change gives the delivered message the rank of one that has a low mark.
func TestDeliveredMessageStaysFlaggedUnderOtherPriorities(t *testing.T) {
	for name, c := range map[string]struct{ before, after mq.Table }{
		"more ranks":      {brokertest.Args(maxPriority, int32(3)), brokertest.Args(maxPriority, int32(5))},
		"another default": {brokertest.Args("x-queue-type", "quorum"), brokertest.Args(maxPriority, int32(31))},
	} {
		for _, leaderSeesChange := range []bool{true, false} {
			t.Run(fmt.Sprint(name, leaderSeesChange), func(t *testing.T) {
				brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
					s := h.Nodes[1].Connect(t)
					s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: c.before})
					h.SetLeader(1, h.Nodes[2])
					delivered := 3
					if name == "another default" {
						delivered = -1
					}
					publishPriorities(t, s, 0, 1, 0, 1, delivered)
					want := s.MustGet(t, "q")
					settle()
					s.MustSettle(t, mq.Requeue, want)
					settle()

					if leaderSeesChange {
						_ = h.Nodes[0].ChangeQueue(t, mq.QueueChange{Set: c.after})
						settle()
						h.Crash(h.Nodes[2])
					} else {
						h.Crash(h.Nodes[2])
						go func() { _ = h.Nodes[0].ChangeQueue(t, mq.QueueChange{Set: c.after}) }()
						settle()
					}
					h.SetLeader(1, h.Nodes[0])

					_, all := s.ConsumeUnacked(t, "q", 5)
					for _, d := range all {
						if d.Seq == want.Seq && !d.Redelivered {
							t.Errorf("%s is delivered as new for the second time", d.Content.Body())
						}
					}
					if h.Nodes[0].View().Queue("/", "q").Former == nil {
						t.Fatal("the queue has not changed")
					}
				})
			})
		}
	}
}

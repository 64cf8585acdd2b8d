package broker

import (
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/mq"
)

// Each case delivers a message whose seq is higher than that of the oldest undelivered message.
func TestRelocationKeepsHighWaterMark(t *testing.T) {
	for name, deliver := range map[string]func(t *testing.T, h *testCluster, s *client) mq.Delivery{
		"higher-priority message": func(t *testing.T, _ *testCluster, s *client) mq.Delivery {
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-priority", int32(5))})
			s.publishPriority(t, "q", "usual", -1, -1)
			s.publishPriority(t, "q", "urgent", 5, -1)
			d := s.mustGet(t, "q")
			s.settle(t, mq.Requeue, s.mustGet(t, "q"))
			return d
		},
		"message whose move failed": func(t *testing.T, h *testCluster, s *client) mq.Delivery {
			s.mustChange(t, durableQueue, mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish")})
			s.publishNumbers(t, "q", 1)
			if p := h.nodes[0].runMove(t, "q", move.Order{To: browse.Destination{Queue: "full"}}); p.Stayed != 1 {
				t.Fatalf("the move ended with %+v, want 1 message left in the queue", p)
			}
			return s.mustGet(t, "q")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newRelocationCluster(t, 3, 2)
				h.awaitLeaders(t)
				s := h.nodes[0].open(t)
				first := deliver(t, h, s)
				if err := h.relocateQueue(t, h.nodes[0], "q", 2); err != nil {
					t.Fatal(err)
				}
				advanceTime(time.Second)
				s.settle(t, mq.Requeue, first)
				h.setLeader(2, h.nodes[2])
				if d := s.mustGet(t, "q"); d.Seq != first.Seq || !d.Redelivered {
					t.Errorf("got %q with redelivered=%v, want %q again", d.Content.Body(), d.Redelivered, first.Content.Body())
				}
			})
		})
	}
}

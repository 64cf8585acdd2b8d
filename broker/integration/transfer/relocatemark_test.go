package transfer

import (
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/mq"
)

// Each case delivers a message whose seq is higher than that of the oldest undelivered message.
func TestRelocationKeepsHighWaterMark(t *testing.T) {
	for name, deliver := range map[string]func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client) mq.Delivery{
		"higher-priority message": func(t *testing.T, _ *brokertest.Cluster, s *brokertest.Client) mq.Delivery {
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-priority", int32(5))})
			s.PublishPriority(t, "q", "usual", -1, -1)
			s.PublishPriority(t, "q", "urgent", 5, -1)
			d := s.MustGet(t, "q")
			s.MustSettle(t, mq.Requeue, s.MustGet(t, "q"))
			return d
		},
		"message whose move failed": func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client) mq.Delivery {
			s.MustChange(t, brokertest.DurableQueue, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")})
			s.PublishNumbers(t, "q", 1)
			if p := h.Nodes[0].RunMove(t, "q", move.Order{To: browse.Destination{Queue: "full"}}); p.Stayed != 1 {
				t.Fatalf("the move ended with %+v, want 1 message left in the queue", p)
			}
			return s.MustGet(t, "q")
		},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewRelocationCluster(t, 3, 2)
				h.AwaitLeaders(t)
				s := h.Nodes[0].Connect(t)
				first := deliver(t, h, s)
				if err := h.RelocateQueue(t, h.Nodes[0], "q", 2); err != nil {
					t.Fatal(err)
				}
				brokertest.AdvanceTime(time.Second)
				s.MustSettle(t, mq.Requeue, first)
				h.SetLeader(2, h.Nodes[2])
				if d := s.MustGet(t, "q"); d.Seq != first.Seq || !d.Redelivered {
					t.Errorf("got %q with redelivered=%v, want %q again", d.Content.Body(), d.Redelivered, first.Content.Body())
				}
			})
		})
	}
}

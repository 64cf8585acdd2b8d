package change

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// declare declares the durable queue "q" through the first node.
func declare(t *testing.T, h *brokertest.Cluster, args ...any) *brokertest.Client {
	t.Helper()
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, durable(args...))
	return s
}

func durable(args ...any) mq.QueueDeclare {
	return mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(args...)}
}

func wantQueue(t *testing.T, s *brokertest.Client, want ...string) {
	t.Helper()
	if got := s.GetAll(t, "q"); !slices.Equal(got, want) {
		t.Fatalf("the queue has %v, want %v", got, want)
	}
}

// settle lets the nodes finish what they are doing.
func settle() { brokertest.AdvanceTime(time.Second) }

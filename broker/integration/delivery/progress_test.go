package delivery

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/internal/progress"
	"warren/internal/tuning"
	"warren/mq"
)

// withSlowHeldPublishes runs a test on a session whose held messages are stored steadily, for longer than
// peer.ResponseTimeout.
func withSlowHeldPublishes(t *testing.T, test func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client)) {
	brokertest.WithLimits(t, tuning.Limits{PartBytes: 128}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		for _, g := range []mq.GroupID{1, 2} {
			h.SetLeader(g, h.Nodes[1])
			h.SetCommitDelay(g, 250*time.Millisecond)
		}
		h.Disconnect(h.Nodes[0], h.Nodes[2])
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		<-time.After(time.Second) // the lease ends
		body, outcomes := strings.Repeat("x", 1000), brokertest.NewConfirms()
		for tag := range uint64(40) {
			content := append(mq.NewContent("", "q", []byte{0, 0}, len(body)), body...)
			p := &mq.Publish{Content: content, ExpirationMs: -1, Confirm: outcomes, Tag: tag, Unconfirmed: true}
			if o, err := s.Publish(t.Context(), p); o != mq.Pending || err != nil {
				t.Fatalf("message %d: %v, %v", tag, o, err)
			}
		}
		h.Reconnect(h.Nodes[0], h.Nodes[2])
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		start := time.Now()
		test(t, h, s)
		if took := time.Since(start); took <= peer.ResponseTimeout {
			t.Errorf("the test took %v, want more than %v", took, peer.ResponseTimeout)
		}
	})
}

func TestPublishIsNotRejectedWhileHeldPublishesAreBeingStored(t *testing.T) {
	withSlowHeldPublishes(t, func(t *testing.T, _ *brokertest.Cluster, s *brokertest.Client) {
		s.MustPublish(t, "q", "last", brokertest.NewConfirms(), 0)
	})
}

func TestRequestWaitsWhileHeldPublishesAreBeingStored(t *testing.T) {
	withSlowHeldPublishes(t, func(t *testing.T, _ *brokertest.Cluster, s *brokertest.Client) {
		ctx, cancel := progress.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if _, ok, err := s.Get(ctx, "q", true); !ok || err != nil {
			t.Errorf("Get() = %v, %v, want a message", ok, err)
		}
	})
}

func TestRequestTimesOutOnceHeldPublishesStall(t *testing.T) {
	withSlowHeldPublishes(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client) {
		defer time.AfterFunc(10*time.Second, func() { h.Disconnect(h.Nodes[1], h.Nodes[2]) }).Stop()
		ctx, cancel := progress.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if _, _, err := s.Get(ctx, "q", true); err == nil || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("Get() = %v, want a timeout", err)
		}
		h.Nodes[2].FinishPublishes(ctx)
	})
}

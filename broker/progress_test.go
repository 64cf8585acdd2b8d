package broker

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/internal/progress"
	"warren/internal/tuning"
	"warren/mq"
)

// withSlowHeldPublishes runs a test on a session whose held messages are stored steadily, for longer than
// peer.ResponseTimeout.
func withSlowHeldPublishes(t *testing.T, test func(t *testing.T, h *testCluster, s *client)) {
	withLimits(t, tuning.Limits{PartBytes: 128}, func(t *testing.T, h *testCluster) {
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		for _, g := range []mq.GroupID{1, 2} {
			h.setLeader(g, h.nodes[1])
			h.setCommitDelay(g, 250*time.Millisecond)
		}
		h.disconnect(h.nodes[0], h.nodes[2])
		h.disconnect(h.nodes[1], h.nodes[2])
		<-time.After(time.Second) // the lease ends
		body, outcomes := strings.Repeat("x", 1000), newConfirms()
		for tag := range uint64(40) {
			content := append(mq.NewContent("", "q", []byte{0, 0}, len(body)), body...)
			p := &mq.Publish{Content: content, ExpirationMs: -1, Confirm: outcomes, Tag: tag, Unconfirmed: true}
			if o, err := s.Publish(t.Context(), p); o != mq.Pending || err != nil {
				t.Fatalf("message %d: %v, %v", tag, o, err)
			}
		}
		h.reconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[1], h.nodes[2])
		start := time.Now()
		test(t, h, s)
		if took := time.Since(start); took <= peer.ResponseTimeout {
			t.Errorf("the test took %v, want more than %v", took, peer.ResponseTimeout)
		}
	})
}

func TestPublishIsNotRejectedWhileHeldPublishesAreBeingStored(t *testing.T) {
	withSlowHeldPublishes(t, func(t *testing.T, _ *testCluster, s *client) {
		s.mustPublish(t, "q", "last", newConfirms(), 0)
	})
}

func TestRequestWaitsWhileHeldPublishesAreBeingStored(t *testing.T) {
	withSlowHeldPublishes(t, func(t *testing.T, _ *testCluster, s *client) {
		ctx, cancel := progress.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if _, ok, err := s.Get(ctx, "q", true); !ok || err != nil {
			t.Errorf("Get() = %v, %v, want a message", ok, err)
		}
	})
}

func TestRequestTimesOutOnceHeldPublishesStall(t *testing.T) {
	withSlowHeldPublishes(t, func(t *testing.T, h *testCluster, s *client) {
		defer time.AfterFunc(10*time.Second, func() { h.disconnect(h.nodes[1], h.nodes[2]) }).Stop()
		ctx, cancel := progress.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if _, _, err := s.Get(ctx, "q", true); err == nil || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("Get() = %v, want a timeout", err)
		}
		h.nodes[2].FinishPublishes(ctx)
	})
}

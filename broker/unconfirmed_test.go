package broker

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/internal/testwait"
	"warren/mq"
)

// heldPublisher is a publisher without confirms. holds counts the BeginHold calls without a matching EndHold,
// so it is positive while the broker delays its publishes.
type heldPublisher struct {
	*confirms
	holds atomic.Int32
}

func (p *heldPublisher) BeginHold(string) { p.holds.Add(1) }
func (p *heldPublisher) EndHold()         { p.holds.Add(-1) }

// publishInMinority isolates the third node, and publishes numbered messages on it.
func publishInMinority(t *testing.T, h *testCluster, exchange string, n int) (s *client, p *heldPublisher, bodies []string) {
	t.Helper()
	s, p = h.nodes[2].open(t), &heldPublisher{confirms: newConfirms()}
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.mustChange(t, mq.QueueBind{Queue: "q", Exchange: "amq.fanout"})
	h.disconnect(h.nodes[0], h.nodes[2])
	h.disconnect(h.nodes[1], h.nodes[2])
	<-time.After(time.Second) // the lease ends
	for i := range n {
		bodies = append(bodies, strconv.Itoa(i))
		content := append(mq.NewContent(exchange, "q", []byte{0, 0}, len(bodies[i])), bodies[i]...)
		m := &mq.Publish{Content: content, ExpirationMs: -1, Mandatory: true, Confirm: p, Tag: uint64(i), Unconfirmed: true}
		if o, err := s.Publish(t.Context(), m); o != mq.Pending || err != nil {
			t.Fatalf("message %d: %v, %v", i, o, err)
		}
		<-time.After(time.Second)
	}
	return s, p, bodies
}

func TestUnconfirmedPublishesSurviveOutageAndClose(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		s, p, want := publishInMinority(t, h, "", 40)
		_ = s.Close() // Close fails, because the node cannot reach the metadata leader
		<-time.After(3 * peer.ResponseTimeout)
		if p.holds.Load() != 1 || p.count() != 0 {
			t.Fatalf("during the outage: %d holds and %d outcomes, want 1 and 0", p.holds.Load(), p.count())
		}
		h.reconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[1], h.nodes[2])
		testwait.For(t, "outcomes", func() bool { return p.count() == len(want) })
		if got := h.nodes[0].open(t).getAll(t, "q"); !slices.Equal(got, want) || p.holds.Load() != 0 {
			t.Errorf("queue has %v and %d holds remain, want all messages and no holds", got, p.holds.Load())
		}
	})
}

func TestGetDoesNotOvertakeHeldPublishes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		s, _, want := publishInMinority(t, h, "", 3)
		h.reconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[1], h.nodes[2])
		if got := s.getAll(t, "q"); !slices.Equal(got, want) {
			t.Errorf("queue has %v, want all messages in publish order", got)
		}
	})
}

func TestHeldMandatoryPublishRejectedAfterUnbind(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		_, p, _ := publishInMinority(t, h, "amq.fanout", 1)
		h.nodes[0].open(t).mustChange(t, mq.QueueUnbind{Queue: "q", Exchange: "amq.fanout"})
		h.reconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[1], h.nodes[2])
		testwait.For(t, "the rejection", func() bool { return p.outcome(0) == mq.Rejected })
	})
}

func TestStopRejectsHeldPublishes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		_, p, _ := publishInMinority(t, h, "", 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		h.nodes[2].FinishPublishes(ctx)
		if p.outcome(0) != mq.Rejected || p.outcome(1) != mq.Rejected {
			t.Errorf("outcomes = %v and %v, want both Rejected", p.outcome(0), p.outcome(1))
		}
	})
}

package delivery

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/internal/testwait"
	"warren/mq"
)

// heldPublisher is a publisher without confirms. holds counts the BeginHold calls without a matching EndHold,
// so it is positive while the broker delays its publishes.
type heldPublisher struct {
	*brokertest.Confirms
	holds atomic.Int32
}

func (p *heldPublisher) BeginHold(string) { p.holds.Add(1) }
func (p *heldPublisher) EndHold()         { p.holds.Add(-1) }

// publishInMinority isolates the third node, and publishes numbered messages on it.
func publishInMinority(t *testing.T, h *brokertest.Cluster, exchange string, n int) (s *brokertest.Client, p *heldPublisher, bodies []string) {
	t.Helper()
	s, p = h.Nodes[2].Connect(t), &heldPublisher{Confirms: brokertest.NewConfirms()}
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: "amq.fanout"})
	h.Disconnect(h.Nodes[0], h.Nodes[2])
	h.Disconnect(h.Nodes[1], h.Nodes[2])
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
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s, p, want := publishInMinority(t, h, "", 40)
		_ = s.Close() // Close fails, because the node cannot reach the metadata leader
		<-time.After(3 * peer.ResponseTimeout)
		if p.holds.Load() != 1 || p.Count() != 0 {
			t.Fatalf("during the outage: %d holds and %d outcomes, want 1 and 0", p.holds.Load(), p.Count())
		}
		h.Reconnect(h.Nodes[0], h.Nodes[2])
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		testwait.For(t, "outcomes", func() bool { return p.Count() == len(want) })
		if got := h.Nodes[0].Connect(t).GetAll(t, "q"); !slices.Equal(got, want) || p.holds.Load() != 0 {
			t.Errorf("queue has %v and %d holds remain, want all messages and no holds", got, p.holds.Load())
		}
	})
}

func TestGetDoesNotOvertakeHeldPublishes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s, _, want := publishInMinority(t, h, "", 3)
		h.Reconnect(h.Nodes[0], h.Nodes[2])
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		if got := s.GetAll(t, "q"); !slices.Equal(got, want) {
			t.Errorf("queue has %v, want all messages in publish order", got)
		}
	})
}

func TestHeldMandatoryPublishRejectedAfterUnbind(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		_, p, _ := publishInMinority(t, h, "amq.fanout", 1)
		h.Nodes[0].Connect(t).MustChange(t, mq.QueueUnbind{Queue: "q", Exchange: "amq.fanout"})
		h.Reconnect(h.Nodes[0], h.Nodes[2])
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		testwait.For(t, "the rejection", func() bool { return p.Outcome(0) == mq.Rejected })
	})
}

func TestStopRejectsHeldPublishes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		_, p, _ := publishInMinority(t, h, "", 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		h.Nodes[2].FinishPublishes(ctx)
		if p.Outcome(0) != mq.Rejected || p.Outcome(1) != mq.Rejected {
			t.Errorf("outcomes = %v and %v, want both Rejected", p.Outcome(0), p.Outcome(1))
		}
	})
}

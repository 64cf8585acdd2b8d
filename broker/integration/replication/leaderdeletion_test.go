package replication

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// isQueueDeleteRequest reports whether a proposal is a queue leader's request to delete a queue.
func isQueueDeleteRequest(p *fields.Reader) bool {
	p.Uint() // the group
	ops, err := meta.ParseOps(p.Rest())
	if err != nil || len(ops) != 1 {
		return false
	}
	switch ops[0].(type) {
	case meta.QueueDelete:
		return true
	}
	return false
}

// checkQueueSurvives advances the time by a minute, and fails unless the queue "q" still has its one message.
func checkQueueSurvives(t *testing.T, h *brokertest.Cluster, s *brokertest.Client) {
	t.Helper()
	brokertest.AdvanceTime(time.Minute)
	if s.Node.View().Queue("/", "q") == nil {
		t.Fatal("the queue was deleted with a confirmed message")
	}
	if n := s.ReadyCount(t, "q"); n != 1 {
		t.Errorf("the queue has %d messages, want 1", n)
	}
}

// The leader that handled the second declare is replaced before it learns that the last consumer has closed.
func TestRedeclaredAutoDeleteQueueSurvivesFailover(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, oldConsumer, d := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.MustDeclare(t, d)
		oldConsumer.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		delayedCall := h.DelayCall(peer.KindDetach, anyCall)
		go func() { _ = oldConsumer.Close() }()
		<-delayedCall // the request is lost, and resent to the next leader
		s.MustDeclare(t, d)
		s.PublishTo(t, "", "q", "confirmed", -1)
		h.SetLeader(1, h.Nodes[1])
		h.Disconnect(h.Nodes[0], h.Nodes[2])
		h.Reconnect(h.Nodes[0], h.Nodes[2])
		checkQueueSurvives(t, h, s)

		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		if err := s.Cancel(t.Context(), id); err != nil || s.Node.View().Queue("/", "q") != nil {
			t.Errorf("the queue was not deleted when its new consumer was cancelled (Cancel error: %v)", err)
		}
	})
}

// The consumer's node learns of the queue's deletion before the queue's leader does, and refuses a delivery.
func TestDeletedQueueDoesNotDeadLetterUnackedMessages(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(60_000))
		s, leader := h.Nodes[2].Connect(t), h.Nodes[1]
		h.SetLeader(h.GroupOf("q"), leader)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.PublishTo(t, "", "q", "held", -1)
		brokertest.AdvanceTime(2 * time.Minute)

		intercepted := make(chan []byte, 1)
		h.Mu.Lock()
		h.DropFrame = func(_, to mq.NodeID, f []byte) bool {
			if to != s.Node.ID || f[0] != peer.FrameDeliver {
				return false
			}
			h.DropFrame = nil
			intercepted <- append([]byte(nil), f...)
			return true
		}
		h.Mu.Unlock()
		s.PublishTo(t, "", "q", "on its way", -1)
		delivery := <-intercepted
		catchUp := h.Lag(mq.MetadataGroup, leader)
		h.Administer(meta.QueueDelete{VHost: "/", Name: "q"})
		brokertest.AdvanceTime(time.Second)
		s.Node.EnqueueFrame(brokertest.Frame{From: leader.ID, Frame: delivery})
		brokertest.AdvanceTime(time.Second)
		catchUp()
		brokertest.AdvanceTime(time.Minute)
		if n := s.ReadyCount(t, "dead"); n != 0 || len(in.All()) != 1 {
			t.Errorf("%d dead letters, and the client holds %d messages; want 0 and 1", n, len(in.All()))
		}
	})
}

// The consumer's node crashes, and its incarnation ends only after another client has used the queue.
func TestDeclareCancelsAutoDeleteAfterNodeCrash(t *testing.T) {
	for name, declaredAgain := range map[string]bool{"declared again": true, "not declared again": false} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s, crashed, d := h.Nodes[1].Connect(t), h.Nodes[2], mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
				s.MustDeclare(t, d)
				oldConsumer := crashed.Connect(t)
				oldConsumer.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
				oldConsumer.MustDeclare(t, d)
				incarnation, _ := s.Node.View().Incarnation(crashed.ID)
				h.Crash(crashed)
				d.Passive = !declaredAgain
				s.MustDeclare(t, d)
				s.PublishTo(t, "", "q", "confirmed", -1)
				h.MustPropose(t, meta.IncarnationEnd{Incarnation: incarnation})
				if declaredAgain {
					checkQueueSurvives(t, h, s)
				} else {
					testwait.For(t, "the queue to be deleted", func() bool { return s.Node.View().Queue("/", "q") == nil })
				}
			})
		})
	}
}

// A node refuses a delivery that arrives after its consumer has ended. Only the detach request carries the
// metadata index at which the consumer ended, so the leader must not treat the refusal as the detach.
func TestAutoDeleteAfterRefusedDelivery(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, oldConsumer, d := h.Nodes[0].Connect(t), h.Nodes[2].Connect(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.MustDeclare(t, d)
		oldConsumer.MustDeclare(t, d)
		oldConsumer.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		intercepted := make(chan []byte, 1)
		h.Mu.Lock()
		h.DropFrame = func(_, _ mq.NodeID, f []byte) bool {
			if f[0] == peer.FrameDeliver {
				intercepted <- slices.Clone(f)
			}
			return f[0] == peer.FrameDeliver
		}
		h.Mu.Unlock()
		s.PublishTo(t, "", "q", "late", -1)
		delivery := <-intercepted
		restore := h.DropFrames(peer.FrameCall, s.Node)
		time.AfterFunc(time.Second, func() { oldConsumer.Node.EnqueueFrame(brokertest.Frame{From: s.Node.ID, Frame: delivery}) })
		_ = oldConsumer.Close() // times out, and continues in the background
		restore()
		h.Disconnect(s.Node, oldConsumer.Node)
		h.Reconnect(s.Node, oldConsumer.Node)
		brokertest.AdvanceTime(time.Minute)
		if s.Node.View().Queue("/", "q") != nil {
			t.Error("the queue was not deleted after its last consumer closed")
		}
	})
}

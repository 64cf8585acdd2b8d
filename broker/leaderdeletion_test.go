package broker

import (
	"slices"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// deletesQueue reports whether a request to the metadata leader is a queue leader's request to delete a
// queue.
func deletesQueue(p *fields.Reader) bool {
	p.Uint() // the group
	ops, err := meta.ParseOps(p.Rest())
	if err != nil || len(ops) != 1 {
		return false
	}
	_, ok := ops[0].(meta.QueueDeleteIf)
	return ok
}

// wantKept fails unless the queue "q" still has its one message a minute later.
func (h *testCluster) wantKept(t *testing.T, s *client) {
	t.Helper()
	advanceTime(time.Minute)
	if s.node.View().Queue("/", "q") == nil {
		t.Fatal("the queue was deleted with a confirmed message")
	}
	if n := s.ready(t, "q"); n != 1 {
		t.Errorf("the queue has %d messages, want 1", n)
	}
}

// The leader that served the declare fails before it learns of the consumer's end.
func TestRedeclaredAutoDeleteQueueSurvivesFailover(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, former, d := h.nodes[1].open(t), h.nodes[2].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.mustDeclare(t, d)
		former.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		held := h.delayCall(peer.CallDetach, anyCall)
		go func() { _ = former.Close() }()
		<-held // the request is lost, and resent to the next leader
		s.mustDeclare(t, d)
		s.publishTo(t, "", "q", "confirmed", -1)
		h.setLeader(1, h.nodes[1])
		h.disconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[0], h.nodes[2])
		h.wantKept(t, s)

		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		if err := s.Cancel(t.Context(), id); err != nil || s.node.View().Queue("/", "q") != nil {
			t.Errorf("the queue has outlived its next consumer: %v", err)
		}
	})
}

func TestDeclareCancelsFormerLeadersAutoDelete(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, d := h.nodes[1].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.mustDeclare(t, d)
		h.setLeader(1, h.nodes[2])
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		held := h.delayCall(peer.CallPropose, deletesQueue)
		go func() { _ = s.Cancel(t.Context(), id) }()
		deletion := <-held
		h.setLeader(1, h.nodes[1])
		s.mustDeclare(t, d)
		s.publishTo(t, "", "q", "confirmed", -1)
		deletion()
		h.wantKept(t, s)
	})
}

// The former leader has decided on the deletion, but its request reaches the metadata leader only after the
// failover.
func TestFormerLeaderCannotExpireQueue(t *testing.T) {
	for name, lost := range map[string]bool{"request delayed": false, "request lost and repeated": true} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s, d := h.nodes[1].open(t), mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-expires", int32(120_000))}
				h.setLeader(1, h.nodes[2])
				held := h.delayCall(peer.CallPropose, deletesQueue)
				s.mustDeclare(t, d)
				arrive := <-held
				if lost {
					h.disconnect(h.nodes[0], h.nodes[2])
					arrive = func() { h.reconnect(h.nodes[0], h.nodes[2]) }
				}
				h.setLeader(1, h.nodes[1])
				s.mustDeclare(t, d)
				s.publishTo(t, "", "q", "confirmed", -1)
				arrive()
				h.wantKept(t, s)
			})
		})
	}
}

// The consumer's node learns of the deletion before the leader does, and refuses a delivery.
func TestHeldMessagesOfADeletedQueueAreNotDeadLettered(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		withDeadLetters(t, h, "x-message-ttl", int32(60_000))
		s, leader := h.nodes[2].open(t), h.nodes[1]
		h.setLeader(h.group("q"), leader)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.publishTo(t, "", "q", "held", -1)
		advanceTime(2 * time.Minute)

		late := make(chan []byte, 1)
		h.mu.Lock()
		h.dropFrame = func(_, to mq.NodeID, f []byte) bool {
			if to != s.node.id || f[0] != peer.FrameDeliver {
				return false
			}
			h.dropFrame = nil
			late <- append([]byte(nil), f...)
			return true
		}
		h.mu.Unlock()
		s.publishTo(t, "", "q", "on its way", -1)
		delivery := <-late
		catchUp := h.lag(mq.MetadataGroup, leader)
		h.administer(meta.QueueDelete{VHost: "/", Name: "q"})
		advanceTime(time.Second)
		s.node.put(testFrame{from: leader.id, frame: delivery})
		advanceTime(time.Second)
		catchUp()
		advanceTime(time.Minute)
		if n := s.ready(t, "dead"); n != 0 || len(in.all()) != 1 {
			t.Errorf("%d dead letters, and the client holds %d messages; want 0 and 1", n, len(in.all()))
		}
	})
}

// The consumer's node crashes, and its incarnation ends only after another client has used the queue.
func TestDeclareCancelsAutoDeleteAfterNodeCrash(t *testing.T) {
	for name, declaredAgain := range map[string]bool{"declared again": true, "not declared again": false} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s, crashed, d := h.nodes[1].open(t), h.nodes[2], mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
				s.mustDeclare(t, d)
				former := crashed.open(t)
				former.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
				former.mustDeclare(t, d)
				incarnation, _ := s.node.View().Incarnation(crashed.id)
				h.crash(crashed)
				d.Passive = !declaredAgain
				s.mustDeclare(t, d)
				s.publishTo(t, "", "q", "confirmed", -1)
				h.mustPropose(t, meta.IncarnationEnd{Incarnation: incarnation})
				if declaredAgain {
					h.wantKept(t, s)
				} else {
					testwait.For(t, "the queue to be deleted", func() bool { return s.node.View().Queue("/", "q") == nil })
				}
			})
		})
	}
}

// The request that refuses a late delivery does not carry the metadata index at which the consumer ended. It
// must therefore not replace the detach request, which does.
func TestAutoDeleteAfterRefusedDelivery(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, former, d := h.nodes[0].open(t), h.nodes[2].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.mustDeclare(t, d)
		former.mustDeclare(t, d)
		former.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		late := make(chan []byte, 1)
		h.mu.Lock()
		h.dropFrame = func(_, _ mq.NodeID, f []byte) bool {
			if f[0] == peer.FrameDeliver {
				late <- slices.Clone(f)
			}
			return f[0] == peer.FrameDeliver
		}
		h.mu.Unlock()
		s.publishTo(t, "", "q", "late", -1)
		delivery := <-late
		restore := h.dropFrames(peer.FrameCall, s.node)
		time.AfterFunc(time.Second, func() { former.node.put(testFrame{from: s.node.id, frame: delivery}) })
		_ = former.Close() // times out, and continues in the background
		restore()
		h.disconnect(s.node, former.node)
		h.reconnect(s.node, former.node)
		advanceTime(time.Minute)
		if s.node.View().Queue("/", "q") != nil {
			t.Error("the queue has outlived its last consumer")
		}
	})
}

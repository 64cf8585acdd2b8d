package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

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
	case meta.QueueDeleteIf, meta.QueueDelete:
		return true
	}
	return false
}

// belowClosing runs a test at the highest feature level at which leaders do not close queues.
func belowClosing(t *testing.T, groups int, test func(t *testing.T, h *testCluster)) {
	t.Helper()
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, groups)
		h.mustPropose(t, meta.SettingPut{Name: meta.LevelSetting, Value: fmt.Sprint(meta.LevelClosing - 1)})
		h.awaitLeaders(t)
		test(t, h)
	})
}

// checkQueueSurvives advances the time by a minute, and fails unless the queue "q" still has its one message.
func (h *testCluster) checkQueueSurvives(t *testing.T, s *client) {
	t.Helper()
	advanceTime(time.Minute)
	if s.node.View().Queue("/", "q") == nil {
		t.Fatal("the queue was deleted with a confirmed message")
	}
	if n := s.readyCount(t, "q"); n != 1 {
		t.Errorf("the queue has %d messages, want 1", n)
	}
}

// The leader that handled the second declare is replaced before it learns that the last consumer has closed.
func TestRedeclaredAutoDeleteQueueSurvivesFailover(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, oldConsumer, d := h.nodes[1].open(t), h.nodes[2].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.mustDeclare(t, d)
		oldConsumer.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		delayedCall := h.delayCall(peer.CallDetach, anyCall)
		go func() { _ = oldConsumer.Close() }()
		<-delayedCall // the request is lost, and resent to the next leader
		s.mustDeclare(t, d)
		s.publishTo(t, "", "q", "confirmed", -1)
		h.setLeader(1, h.nodes[1])
		h.disconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[0], h.nodes[2])
		h.checkQueueSurvives(t, s)

		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		if err := s.Cancel(t.Context(), id); err != nil || s.node.View().Queue("/", "q") != nil {
			t.Errorf("the queue was not deleted when its new consumer was cancelled (Cancel error: %v)", err)
		}
	})
}

func TestDeclareCancelsFormerLeadersAutoDelete(t *testing.T) {
	belowClosing(t, 1, func(t *testing.T, h *testCluster) {
		s, d := h.nodes[1].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.mustDeclare(t, d)
		h.setLeader(1, h.nodes[2])
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		delayedCall := h.delayCall(peer.CallPropose, isQueueDeleteRequest)
		go func() { _ = s.Cancel(t.Context(), id) }()
		deliverDeleteRequest := <-delayedCall
		h.setLeader(1, h.nodes[1])
		s.mustDeclare(t, d)
		s.publishTo(t, "", "q", "confirmed", -1)
		deliverDeleteRequest()
		h.checkQueueSurvives(t, s)
	})
}

// The former leader has decided on the deletion, but its request reaches the metadata leader only after the
// failover.
func TestFormerLeaderCannotExpireQueue(t *testing.T) {
	for name, lost := range map[string]bool{"request delayed": false, "request lost and repeated": true} {
		t.Run(name, func(t *testing.T) {
			belowClosing(t, 1, func(t *testing.T, h *testCluster) {
				s, d := h.nodes[1].open(t), mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-expires", int32(120_000))}
				h.setLeader(1, h.nodes[2])
				delayedCall := h.delayCall(peer.CallPropose, isQueueDeleteRequest)
				s.mustDeclare(t, d)
				deliverDeleteRequest := <-delayedCall
				if lost {
					h.disconnect(h.nodes[0], h.nodes[2])
					deliverDeleteRequest = func() { h.reconnect(h.nodes[0], h.nodes[2]) }
				}
				h.setLeader(1, h.nodes[1])
				s.mustDeclare(t, d)
				s.publishTo(t, "", "q", "confirmed", -1)
				deliverDeleteRequest()
				h.checkQueueSurvives(t, s)
			})
		})
	}
}

// The consumer's node learns of the queue's deletion before the queue's leader does, and refuses a delivery.
func TestDeletedQueueDoesNotDeadLetterUnackedMessages(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		setUpDeadLettering(t, h, "x-message-ttl", int32(60_000))
		s, leader := h.nodes[2].open(t), h.nodes[1]
		h.setLeader(h.groupOf("q"), leader)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.publishTo(t, "", "q", "held", -1)
		advanceTime(2 * time.Minute)

		intercepted := make(chan []byte, 1)
		h.mu.Lock()
		h.dropFrame = func(_, to mq.NodeID, f []byte) bool {
			if to != s.node.id || f[0] != peer.FrameDeliver {
				return false
			}
			h.dropFrame = nil
			intercepted <- append([]byte(nil), f...)
			return true
		}
		h.mu.Unlock()
		s.publishTo(t, "", "q", "on its way", -1)
		delivery := <-intercepted
		catchUp := h.lag(mq.MetadataGroup, leader)
		h.administer(meta.QueueDelete{VHost: "/", Name: "q"})
		advanceTime(time.Second)
		s.node.enqueueFrame(testFrame{from: leader.id, frame: delivery})
		advanceTime(time.Second)
		catchUp()
		advanceTime(time.Minute)
		if n := s.readyCount(t, "dead"); n != 0 || len(in.all()) != 1 {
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
				oldConsumer := crashed.open(t)
				oldConsumer.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
				oldConsumer.mustDeclare(t, d)
				incarnation, _ := s.node.View().Incarnation(crashed.id)
				h.crash(crashed)
				d.Passive = !declaredAgain
				s.mustDeclare(t, d)
				s.publishTo(t, "", "q", "confirmed", -1)
				h.mustPropose(t, meta.IncarnationEnd{Incarnation: incarnation})
				if declaredAgain {
					h.checkQueueSurvives(t, s)
				} else {
					testwait.For(t, "the queue to be deleted", func() bool { return s.node.View().Queue("/", "q") == nil })
				}
			})
		})
	}
}

// A node refuses a delivery that arrives after its consumer has ended. Only the detach request carries the
// metadata index at which the consumer ended, so the leader must not treat the refusal as the detach.
func TestAutoDeleteAfterRefusedDelivery(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, oldConsumer, d := h.nodes[0].open(t), h.nodes[2].open(t), mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true}
		s.mustDeclare(t, d)
		oldConsumer.mustDeclare(t, d)
		oldConsumer.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		intercepted := make(chan []byte, 1)
		h.mu.Lock()
		h.dropFrame = func(_, _ mq.NodeID, f []byte) bool {
			if f[0] == peer.FrameDeliver {
				intercepted <- slices.Clone(f)
			}
			return f[0] == peer.FrameDeliver
		}
		h.mu.Unlock()
		s.publishTo(t, "", "q", "late", -1)
		delivery := <-intercepted
		restore := h.dropFrames(peer.FrameCall, s.node)
		time.AfterFunc(time.Second, func() { oldConsumer.node.enqueueFrame(testFrame{from: s.node.id, frame: delivery}) })
		_ = oldConsumer.Close() // times out, and continues in the background
		restore()
		h.disconnect(s.node, oldConsumer.node)
		h.reconnect(s.node, oldConsumer.node)
		advanceTime(time.Minute)
		if s.node.View().Queue("/", "q") != nil {
			t.Error("the queue was not deleted after its last consumer closed")
		}
	})
}

package broker

import (
	"testing"
	"time"

	"warren/broker/peer"
	"warren/mq"
)

// A no-ack consumer has no unacknowledged messages, but its client may still be reading earlier deliveries.
// It must remain the active consumer.
func TestSingleActiveWithoutUnackedStaysActive(t *testing.T) {
	for name, changeLeader := range map[string]func(t *testing.T, h *testCluster){
		"failover": func(_ *testing.T, h *testCluster) {
			time.AfterFunc(10*time.Millisecond, h.nodes[2].pause()) // the active consumer's node resumes last
			h.setLeader(1, h.nodes[1])
		},
		"move": func(t *testing.T, h *testCluster) { h.relocateWithLag(t, h.nodes[2], 2)() },
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newRelocationCluster(t, 3, 2)
				h.awaitLeaders(t)
				p, activeInbox := h.nodes[0].open(t), newInbox()
				p.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-single-active-consumer", true)})
				h.nodes[2].open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, activeInbox)
				p.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, newInbox())
				p.publishTo(t, "", "q", "1", -1)
				advanceTime(time.Second)
				changeLeader(t, h)
				p.publishTo(t, "", "q", "2", -1)
				advanceTime(time.Second)
				wantBodies(t, activeInbox, "12")
			})
		})
	}
}

func TestFormerActiveConsumerStaysInactiveAfterFailover(t *testing.T) {
	// An older build's resume omits the consumer's fields from Arrived on, one byte each.
	for name, omittedBytes := range map[string]int{"same build": 0, "active on an older build": 6 + len(new(peer.Attachment).AppendGrantState(nil))} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				p, formerInbox, activeInbox := h.nodes[0].open(t), newInbox(), newInbox()
				p.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-single-active-consumer", true)})
				h.nodes[2].open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, formerInbox)
				p.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, activeInbox)
				p.publishTo(t, "", "q", "1", -1)
				advanceTime(time.Second)
				h.disconnect(h.nodes[1], h.nodes[2])
				h.setLeader(1, h.nodes[1])
				p.publishTo(t, "", "q", "2", -1)
				advanceTime(time.Second)
				h.reconnect(h.nodes[1], h.nodes[2])
				advanceTime(time.Second)
				h.mu.Lock()
				h.alterFrame = func(from, _ mq.NodeID, f []byte) []byte {
					if from == h.nodes[0].id && f[0] == peer.FrameResume && f[1] == 1 {
						return f[:len(f)-omittedBytes]
					}
					return f
				}
				h.mu.Unlock()
				time.AfterFunc(100*time.Millisecond, h.nodes[2].pause())
				h.setLeader(1, h.nodes[0])
				p.publishTo(t, "", "q", "3", -1)
				advanceTime(time.Second)
				wantDelivered(t, activeInbox, "2", "3")
			})
		})
	}
}

// The active consumer stays active even if its only delivery has a seq no higher than the last delivery to
// the formerly active consumer.
func TestSingleActiveStaysActiveRegardlessOfSeqs(t *testing.T) {
	for name, changeLeader := range map[string]func(t *testing.T, h *testCluster){
		"failover": func(_ *testing.T, h *testCluster) {
			time.AfterFunc(100*time.Millisecond, h.nodes[2].pause())
			h.setLeader(1, h.nodes[0])
		},
		"move": func(t *testing.T, h *testCluster) { h.relocateWithLag(t, h.nodes[2], 2)() },
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				p, formerInbox, activeInbox := h.nodes[0].open(t), newInbox(), newInbox()
				p.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-single-active-consumer", true)})
				h.nodes[2].open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q"}, formerInbox)
				p.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, activeInbox)
				p.publishTo(t, "", "q", "1", -1)
				advanceTime(time.Second)
				h.disconnect(h.nodes[1], h.nodes[2])
				h.setLeader(1, h.nodes[1])
				advanceTime(time.Second)
				h.reconnect(h.nodes[1], h.nodes[2])
				advanceTime(time.Second)
				wantDelivered(t, activeInbox, "1")
				changeLeader(t, h)
				p.publishTo(t, "", "q", "2", -1)
				advanceTime(time.Second)
				wantDelivered(t, activeInbox, "1", "2")
			})
		})
	}
}

// The same leader has served both consumers. The active consumer's only delivery is a redelivery of a message
// that the formerly active consumer held.
func TestConsumerOfEndedIncarnationStaysInactiveAfterFailover(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		p, lostNode, activeInbox := h.nodes[0].open(t), h.nodes[2], newInbox()
		p.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-single-active-consumer", true)})
		lostNode.open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		p.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, activeInbox)
		p.publishTo(t, "", "q", "1", -1)
		advanceTime(time.Second)
		h.disconnect(h.nodes[0], lostNode)
		h.endIncarnation(t, lostNode, 2*time.Second)
		advanceTime(time.Second)
		h.reconnect(h.nodes[0], lostNode)
		advanceTime(5 * time.Second)
		wantDelivered(t, activeInbox, "1")
		time.AfterFunc(100*time.Millisecond, lostNode.pause())
		h.setLeader(1, h.nodes[1])
		p.publishTo(t, "", "q", "2", -1)
		advanceTime(time.Second)
		wantDelivered(t, activeInbox, "1", "2")
	})
}

// The formerly active consumer never settled a message that its successor also received.
func TestFormerActiveConsumerWithStaleUnackedStaysInactive(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		p, activeInbox := h.nodes[1].open(t), newInbox()
		h.nodes[0].open(t).mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-single-active-consumer", true)})
		h.nodes[2].open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		p.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, activeInbox)
		p.publishTo(t, "", "q", "1", -1)
		advanceTime(time.Second)
		h.disconnect(h.nodes[1], h.nodes[2])
		h.setLeader(1, h.nodes[1])
		advanceTime(time.Second)
		h.reconnect(h.nodes[1], h.nodes[2])
		advanceTime(time.Second)
		wantDelivered(t, activeInbox, "1")
		time.AfterFunc(100*time.Millisecond, h.nodes[1].pause()) // the active consumer's node resumes last
		h.setLeader(1, h.nodes[0])
		advanceTime(time.Second)
		p.settle(t, mq.Ack, activeInbox.all()...)
		p.publishTo(t, "", "q", "2", -1)
		advanceTime(time.Second)
		wantDelivered(t, activeInbox, "1", "2")
	})
}

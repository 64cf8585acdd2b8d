package broker

import (
	"testing"
	"time"

	"warren/broker/peer"
	"warren/mq"
)

// A node's lane to itself queues frames like any other lane, so a metadata change can overtake them.
func TestLocalNoAckDeliveriesSurviveQueueDeletion(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, other, leader := newLendingPair(t, 2)
		h.setLeader(1, leader) // this node does not lead the metadata group
		p, in := other.open(t), newInbox()
		leader.open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		var delayedFrames [][]byte
		h.mu.Lock()
		h.holdFrame = func(from, to mq.NodeID, f []byte) bool {
			delay := from == leader.id && to == leader.id && (f[0] == peer.FrameDeliver || len(delayedFrames) > 0)
			if delay {
				delayedFrames = append(delayedFrames, f)
			}
			return delay
		}
		h.mu.Unlock()
		time.AfterFunc(100*time.Millisecond, func() {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.holdFrame = nil
			for _, f := range delayedFrames {
				leader.enqueueFrame(testFrame{from: leader.id, frame: f})
			}
		})
		p.publishTo(t, "", "q", "1", -1)
		if _, err := p.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true}); err != nil {
			t.Fatal(err)
		}
		advanceTime(time.Second)
		wantDelivered(t, in, "1")
	})
}

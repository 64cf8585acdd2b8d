package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/mq"
)

// A node's lane to itself queues frames like any other lane, so a metadata change can overtake them.
func TestLocalNoAckDeliveriesSurviveQueueDeletion(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, other, leader := newLendingPair(t, 2)
		h.SetLeader(1, leader) // this node does not lead the metadata group
		p, in := other.Connect(t), brokertest.NewInbox()
		leader.Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		var delayedFrames [][]byte
		h.Mu.Lock()
		h.HoldFrame = func(from, to mq.NodeID, f []byte) bool {
			delay := from == leader.ID && to == leader.ID && (f[0] == peer.FrameDeliver || len(delayedFrames) > 0)
			if delay {
				delayedFrames = append(delayedFrames, f)
			}
			return delay
		}
		h.Mu.Unlock()
		time.AfterFunc(100*time.Millisecond, func() {
			h.Mu.Lock()
			defer h.Mu.Unlock()
			h.HoldFrame = nil
			for _, f := range delayedFrames {
				leader.EnqueueFrame(brokertest.Frame{From: leader.ID, Frame: f})
			}
		})
		p.PublishTo(t, "", "q", "1", -1)
		if _, err := p.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true}); err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(time.Second)
		brokertest.WantDelivered(t, in, "1")
	})
}

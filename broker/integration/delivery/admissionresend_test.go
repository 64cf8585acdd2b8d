package delivery

import (
	"strconv"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

// delayFrames makes each later frame between two nodes take some time. Frames keep their order.
func delayFrames(h *brokertest.Cluster, d time.Duration) {
	var inTransit []func()
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.DropFrame = func(from, to mq.NodeID, frame []byte) bool {
		if from == to {
			return false
		}
		inTransit = append(inTransit, func() { h.Node(to).EnqueueFrame(brokertest.Frame{From: from, Frame: frame}) })
		time.AfterFunc(d, func() {
			h.Mu.Lock()
			defer h.Mu.Unlock()
			inTransit[0]()
			inTransit = inTransit[1:]
		})
		return true
	}
}

// After a failed proposal, the log skips the batches that were in transit, and their nodes resend them. The
// resent copies are in flight when the results of the skipped copies arrive, and must still count against the
// limit.
func TestLengthLimitHoldsDuringResend(t *testing.T) {
	const messages, failingMessage = 120, 27
	for limit := 26; limit < 56; limit += 4 {
		brokertest.RunSimulated(t, func(t *testing.T) {
			h := brokertest.NewCluster(t, 3, 1)
			clients := []*brokertest.Client{h.Nodes[0].Connect(t), h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)}
			declareRejectPublish(t, clients[0], "x-max-length", int32(limit))
			brokertest.AdvanceTime(3 * time.Second) // until the leader admits batches
			h.SetCommitDelay(1, 10*time.Millisecond)
			delayFrames(h, 5*time.Millisecond)
			acks := brokertest.NewConfirms()
			for i := range messages {
				if i == failingMessage {
					l, proposals := h.Groups[1], 0
					l.Mu.Lock()
					l.ShouldFail = func() bool { proposals++; return proposals == 1 }
					l.Mu.Unlock()
				}
				clients[i%3].MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i))
				brokertest.AdvanceTime(1100 * time.Microsecond)
			}
			testwait.For(t, "all confirms", func() bool { return acks.Count() == messages })
			if got := clients[0].ReadyCount(t, "q"); int(got) != limit {
				t.Errorf("%d messages are ready, want the limit of %d", got, limit)
			}
			brokertest.AdvanceTime(time.Second)
			if admitted := h.Nodes[0].Shard(1).Status(0).Admitted; admitted != 0 {
				t.Errorf("%d admissions are left, want 0", admitted)
			}
		})
	}
}

package broker

import (
	"strconv"
	"testing"
	"time"

	"warren/internal/testwait"
	"warren/mq"
)

// delayFrames makes each later frame between two nodes take some time. Frames keep their order.
func (h *testCluster) delayFrames(d time.Duration) {
	var inTransit []func()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropFrame = func(from, to mq.NodeID, frame []byte) bool {
		if from == to {
			return false
		}
		inTransit = append(inTransit, func() { h.node(to).enqueueFrame(testFrame{from: from, frame: frame}) })
		time.AfterFunc(d, func() {
			h.mu.Lock()
			defer h.mu.Unlock()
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
		runSimulated(t, func(t *testing.T) {
			h := newCluster(t, 3, 1)
			clients := []*client{h.nodes[0].open(t), h.nodes[1].open(t), h.nodes[2].open(t)}
			clients[0].declareRejectPublish(t, "x-max-length", int32(limit))
			advanceTime(3 * time.Second) // until the leader admits batches
			h.setCommitDelay(1, 10*time.Millisecond)
			h.delayFrames(5 * time.Millisecond)
			acks := newConfirms()
			for i := range messages {
				if i == failingMessage {
					l, proposals := h.groups[1], 0
					l.mu.Lock()
					l.shouldFail = func() bool { proposals++; return proposals == 1 }
					l.mu.Unlock()
				}
				clients[i%3].mustPublish(t, "q", strconv.Itoa(i), acks, uint64(i))
				advanceTime(1100 * time.Microsecond)
			}
			testwait.For(t, "all confirms", func() bool { return acks.count() == messages })
			if got := clients[0].readyCount(t, "q"); int(got) != limit {
				t.Errorf("%d messages are ready, want the limit of %d", got, limit)
			}
			advanceTime(time.Second)
			if admitted := h.nodes[0].Shard(1).Status(0).Admitted; admitted != 0 {
				t.Errorf("%d admissions are left, want 0", admitted)
			}
		})
	}
}

package broker

import (
	"slices"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// takeFlags gets all messages of "q" without settling them, and returns their redelivered flags.
func (s *client) takeFlags(t *testing.T) (flags []bool) {
	t.Helper()
	_, deliveries := s.consumeUnacked(t, "q", initialMessageCount)
	for _, d := range deliveries {
		flags = append(flags, d.Redelivered)
	}
	return flags
}

func TestNewLeaderFlagsOnlyDeliveredMessages(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, worker := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[2].open(t)
		worker.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, newInbox())
		advanceTime(time.Second)
		worker.Close()
		for _, n := range []int{1, 2, 0} {
			h.setLeader(1, h.nodes[n])
			advanceTime(time.Second)
		}
		<-h.startRelocation(t, h.nodes[0], 2)
		<-h.startRelocation(t, h.nodes[0], 1)
		flags := s.takeFlags(t)
		if !flags[0] || slices.Contains(flags[1:], true) {
			t.Errorf("redelivered = %v, want only the first", flags)
		}
	})
}

// The second leader delivers what the first has listed as undelivered, and its own list is lost.
func TestUndeliveredListOfAnEarlierTermIsIgnored(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, worker := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[1].open(t)
		worker.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, newInbox())
		advanceTime(time.Second)
		h.setLeader(1, h.nodes[1])
		worker.consumeUnacked(t, "q", initialMessageCount-1)
		worker.Close()
		advanceTime(time.Second)
		h.mu.Lock()
		h.dropFrame = func(_, _ mq.NodeID, f []byte) bool {
			p := fields.Read(f)
			return p.Byte() == peer.FrameCall && p.Uint() == 0 && p.Byte() == peer.CallResigned
		}
		h.mu.Unlock()
		h.setLeader(1, h.nodes[2])
		flags := s.takeFlags(t)
		if slices.Contains(flags, false) {
			t.Errorf("redelivered = %v, want all", flags)
		}
	})
}

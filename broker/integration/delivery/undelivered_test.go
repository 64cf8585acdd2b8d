package delivery

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// takeFlags gets all messages of "q" without settling them, and returns their redelivered flags.
func takeFlags(t *testing.T, s *brokertest.Client) (flags []bool) {
	t.Helper()
	_, deliveries := s.ConsumeUnacked(t, "q", brokertest.InitialMessageCount)
	for _, d := range deliveries {
		flags = append(flags, d.Redelivered)
	}
	return flags
}

func TestNewLeaderFlagsOnlyDeliveredMessages(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, worker := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[2].Connect(t)
		worker.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, brokertest.NewInbox())
		brokertest.AdvanceTime(time.Second)
		worker.Close()
		for _, n := range []int{1, 2, 0} {
			h.SetLeader(1, h.Nodes[n])
			brokertest.AdvanceTime(time.Second)
		}
		<-h.StartRelocation(t, h.Nodes[0], 2)
		<-h.StartRelocation(t, h.Nodes[0], 1)
		flags := takeFlags(t, s)
		if !flags[0] || slices.Contains(flags[1:], true) {
			t.Errorf("redelivered = %v, want only the first", flags)
		}
	})
}

// The second leader delivers what the first has listed as undelivered, and its own list is lost.
func TestUndeliveredListOfAnEarlierTermIsIgnored(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, worker := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[1].Connect(t)
		worker.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, brokertest.NewInbox())
		brokertest.AdvanceTime(time.Second)
		h.SetLeader(1, h.Nodes[1])
		worker.ConsumeUnacked(t, "q", brokertest.InitialMessageCount-1)
		worker.Close()
		brokertest.AdvanceTime(time.Second)
		h.Mu.Lock()
		h.DropFrame = func(_, _ mq.NodeID, f []byte) bool {
			p := fields.Read(f)
			return p.Byte() == peer.FrameCall && p.Uint() == 0 && p.Byte() == peer.CallResigned.Number()
		}
		h.Mu.Unlock()
		h.SetLeader(1, h.Nodes[2])
		flags := takeFlags(t, s)
		if slices.Contains(flags, false) {
			t.Errorf("redelivered = %v, want all", flags)
		}
	})
}

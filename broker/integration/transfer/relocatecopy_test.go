package transfer

import (
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/mq"
)

func TestCopyContinuesDuringRelocation(t *testing.T) {
	brokertest.WithCluster(t, 3, func(t *testing.T, h *brokertest.Cluster) {
		s := h.DeclareWithMessages(t, mq.QueueDeclare{})
		s.MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		if h.GroupOf("to") != 3 {
			if err := h.RelocateQueue(t, h.Nodes[0], "to", 3); err != nil {
				t.Fatal(err)
			}
		}
		h.SetCommitDelay(3, 500*time.Millisecond)
		number, err := h.Nodes[0].Mover().Begin(&move.Order{Queue: h.Nodes[0].View().Queue("/", "q"), Copy: true, To: browse.Destination{Queue: "to"}})
		if err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(10 * time.Millisecond)
		if err := <-h.StartRelocation(t, h.Nodes[0], 2); err != nil {
			t.Fatal(err)
		}
		brokertest.WantMoved(t, h.Nodes[0].AwaitMove(t, number), move.Done, brokertest.InitialMessageCount, 0)
		if n := s.ReadyCount(t, "to"); n != brokertest.InitialMessageCount {
			t.Errorf("got %d copies, want %d", n, brokertest.InitialMessageCount)
		}
	})
}

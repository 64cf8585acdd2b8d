package broker

import (
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/mq"
)

func TestCopyContinuesDuringRelocation(t *testing.T) {
	atOldestAndNewestLevel(t, 3, func(t *testing.T, h *testCluster) {
		s := h.declareWithMessages(t, mq.QueueDeclare{})
		s.mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		if h.groupOf("to") != 3 {
			if err := h.relocateQueue(t, h.nodes[0], "to", 3); err != nil {
				t.Fatal(err)
			}
		}
		h.setCommitDelay(3, 500*time.Millisecond)
		number, err := h.nodes[0].Mover().Begin(&move.Order{Queue: h.nodes[0].View().Queue("/", "q"), Copy: true, To: browse.Destination{Queue: "to"}})
		if err != nil {
			t.Fatal(err)
		}
		advanceTime(10 * time.Millisecond)
		if err := <-h.startRelocation(t, h.nodes[0], 2); err != nil {
			t.Fatal(err)
		}
		wantMoved(t, h.nodes[0].awaitMove(t, number), move.Done, initialMessageCount, 0)
		if n := s.readyCount(t, "to"); n != initialMessageCount {
			t.Errorf("got %d copies, want %d", n, initialMessageCount)
		}
	})
}

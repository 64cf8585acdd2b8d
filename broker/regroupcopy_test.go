package broker

import (
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/mq"
)

func TestCopyingMessagesGoesOnWhenTheirQueueMoves(t *testing.T) {
	atRegroupLevels(t, 3, func(t *testing.T, h *testCluster) {
		s := h.stock(t, mq.QueueDeclare{})
		s.mustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
		if h.group("to") != 3 {
			if err := h.regroup(t, h.nodes[0], "to", 3); err != nil {
				t.Fatal(err)
			}
		}
		h.slowDown(3, 500*time.Millisecond)
		number, err := h.nodes[0].Mover().Begin(&move.Order{Queue: h.nodes[0].View().Queue("/", "q"), Copy: true, To: browse.Destination{Queue: "to"}})
		if err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Millisecond)
		if err := <-h.startRegroup(t, h.nodes[0], 2); err != nil {
			t.Fatal(err)
		}
		wantMoved(t, h.nodes[0].outcome(t, number), move.Done, stocked, 0)
		if n := s.ready(t, "to"); n != stocked {
			t.Errorf("%d copies of %d messages", n, stocked)
		}
	})
}

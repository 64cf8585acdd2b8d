package broker

import (
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// A shovel cancels its consumer itself when its node is drained.
func TestConsumerEndDuringDrainKeepsDurableAutoDeleteQueue(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		p, link := h.declareWithMessages(t, mq.QueueDeclare{AutoDelete: true}), h.nodes[2].open(t)
		link.consumeUnacked(t, "q", initialMessageCount)
		_, err := h.nodes[2].Propose(t.Context(), meta.BeginMaintenance(h.nodes[2].id))
		if err != nil {
			t.Fatal(err)
		}
		link.Close()
		advanceTime(time.Minute)
		p.wantReady(t, "q", initialMessageCount)
	})
}

package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

// A shovel cancels its consumer itself when its node is drained.
func TestConsumerEndDuringDrainKeepsDurableAutoDeleteQueue(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		p, link := h.DeclareWithMessages(t, mq.QueueDeclare{AutoDelete: true}), h.Nodes[2].Connect(t)
		link.ConsumeUnacked(t, "q", brokertest.InitialMessageCount)
		_, err := h.Nodes[2].Propose(t.Context(), meta.BeginMaintenance(h.Nodes[2].ID))
		if err != nil {
			t.Fatal(err)
		}
		link.Close()
		brokertest.AdvanceTime(time.Minute)
		p.WantReady(t, "q", brokertest.InitialMessageCount)
	})
}

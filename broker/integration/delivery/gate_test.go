package delivery

import (
	"testing"

	"warren/broker/brokertest"
	"warren/mq"
)

func TestClusterClosesWhilePausedAndStalled(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	m := h.StallMetadata()
	brokertest.DeleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true})
	<-m.Reached
	h.StallProposals(1)
	h.Nodes[2].Pause()
}

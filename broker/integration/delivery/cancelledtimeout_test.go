package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

func TestConsumerTimeoutAppliesAfterCancel(t *testing.T) {
	for name, afterCancel := range map[string]func(t *testing.T, h *brokertest.Cluster){
		"under the same leader": func(*testing.T, *brokertest.Cluster) {},
		"after a failover":      func(_ *testing.T, h *brokertest.Cluster) { h.SetLeader(1, h.Nodes[1]) },
		"after a relocation":    func(t *testing.T, h *brokertest.Cluster) { <-h.StartRelocation(t, h.Nodes[0], 2) },
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				p, s := h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-consumer-timeout", int32(10_000))}), h.Nodes[2].Connect(t)
				id, _ := s.ConsumeUnacked(t, "q", brokertest.InitialMessageCount)
				s.CancelAsync(t, id)()
				afterCancel(t, h)
				brokertest.AdvanceTime(time.Second)
				p.WantReady(t, "q", 0)
				brokertest.AdvanceTime(time.Minute)
				p.WantReady(t, "q", brokertest.InitialMessageCount)
			})
		})
	}
}

package broker

import (
	"testing"
	"time"

	"warren/mq"
)

func TestConsumerTimeoutAppliesAfterCancel(t *testing.T) {
	for name, afterCancel := range map[string]func(t *testing.T, h *testCluster){
		"under the same leader": func(*testing.T, *testCluster) {},
		"after a failover":      func(_ *testing.T, h *testCluster) { h.setLeader(1, h.nodes[1]) },
		"after a relocation":    func(t *testing.T, h *testCluster) { <-h.startRelocation(t, h.nodes[0], 2) },
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				p, s := h.declareWithMessages(t, mq.QueueDeclare{Args: args("x-consumer-timeout", int32(10_000))}), h.nodes[2].open(t)
				id, _ := s.consumeUnacked(t, "q", initialMessageCount)
				s.cancelAsync(t, id)()
				afterCancel(t, h)
				advanceTime(time.Second)
				p.wantReady(t, "q", 0)
				advanceTime(time.Minute)
				p.wantReady(t, "q", initialMessageCount)
			})
		})
	}
}

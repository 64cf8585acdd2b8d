package broker

import (
	"testing"
	"time"

	"warren/mq"
)

func TestTheTimeoutOfACancelledConsumerGoesOn(t *testing.T) {
	for name, then := range map[string]func(t *testing.T, h *testCluster){
		"under the same leader": func(*testing.T, *testCluster) {},
		"after a failover":      func(_ *testing.T, h *testCluster) { h.lead(1, h.nodes[1]) },
		"after a move":          func(t *testing.T, h *testCluster) { <-h.startRegroup(t, h.nodes[0], 2) },
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				p, s := h.stock(t, mq.QueueDeclare{Args: args("x-consumer-timeout", int32(10_000))}), h.nodes[2].open(t)
				id, _ := s.holdAll(t, "q", stocked)
				s.cancelling(t, id)()
				then(t, h)
				pass(time.Second)
				p.wantReady(t, "q", 0)
				pass(time.Minute)
				p.wantReady(t, "q", stocked)
			})
		})
	}
}

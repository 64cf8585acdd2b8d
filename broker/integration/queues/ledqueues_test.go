package queues

import (
	"testing"

	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func TestEachLedQueue(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	s := h.Nodes[1].Connect(t)
	want := []string{"a", "b", "c", "d", "in memory"}
	for _, name := range want {
		s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: name != "in memory"})
	}
	testwait.For(t, "each queue to be visited once", func() bool {
		visits := map[string]int{}
		for _, n := range h.Nodes {
			n.EachLedQueue(1, func(q *meta.Queue, st *shard.QueueStats) {
				if q.ID != st.ID {
					t.Errorf("%s has the statistics of queue %d", q.Name, st.ID)
				}
				visits[q.Name]++
			})
		}
		for _, name := range want {
			if visits[name] != 1 {
				return false
			}
		}
		return len(visits) == len(want)
	})
}

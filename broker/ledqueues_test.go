package broker

import (
	"testing"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func TestEachLedQueue(t *testing.T) {
	h := newCluster(t, 3, 2)
	s := h.nodes[1].open(t)
	want := []string{"a", "b", "c", "d", "in memory"}
	for _, name := range want {
		s.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: name != "in memory"})
	}
	testwait.For(t, "each queue to be visited once", func() bool {
		visits := map[string]int{}
		for _, n := range h.nodes {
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

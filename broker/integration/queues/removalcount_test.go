package queues

import (
	"testing"

	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/internal/testwait"
	"warren/mq"
)

func TestPurgeAndDeletionAreCounted(t *testing.T) {
	for reason, op := range map[mq.Removal]mq.Op{mq.Purged: mq.QueuePurge{Name: "q"}, mq.QueueDeleted: mq.QueueDelete{Name: "q"}} {
		t.Run(reason.String(), func(t *testing.T) {
			h := brokertest.NewCluster(t, 1, 1)
			n := h.Nodes[0]
			s := n.Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
			s.PublishTo(t, "", "q", "a", -1)
			s.PublishTo(t, "", "q", "b", -1)
			id := n.View().Queue("/", "q").ID
			stats := func() shard.QueueStats { return n.QueueStats([]mq.QueueID{id})[id] }
			if st := stats(); !st.RemovalsKnown || st.StoredCount != 2 || st.Removed.Total() != 0 {
				t.Fatalf("before the removal: %+v, want 2 stored messages and no removals", st)
			}
			s.MustChange(t, op)
			testwait.For(t, "two removals", func() bool { return n.Stats().Shards.Removed[reason] == 2 })
		})
	}
}

package broker

import (
	"slices"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/mq"
)

// EachLedQueue calls visit for every client queue that this node leads, including idle ones. It reads the
// statistics of batchSize queues at a time.
func (b *Broker) EachLedQueue(batchSize int, visit func(*meta.Queue, *shard.QueueStats)) {
	v := b.View()
	for _, s := range b.allShards() {
		if _, leads := s.Leading(); !leads {
			continue
		}
		var queues []*meta.Queue
		for q := range v.QueuesOf(s.Group()) {
			if q.Role == meta.ClientQueue {
				queues = append(queues, q)
			}
		}
		ids := make([]mq.QueueID, 0, batchSize)
		for batch := range slices.Chunk(queues, batchSize) {
			ids = ids[:0]
			for _, q := range batch {
				ids = append(ids, q.ID)
			}
			stats := s.QueueStats(ids)
			if len(stats) != len(batch) {
				break // leadership was lost
			}
			for i := range stats {
				visit(batch[i], &stats[i])
			}
		}
	}
}

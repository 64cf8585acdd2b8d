package broker

import (
	"sync"
	"time"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/mq"
)

// churn counts the queues of clients that are created and deleted, for whatever reason.
type churn struct {
	mu               sync.Mutex
	created, deleted uint64
	// arrivedMs is when this node heard that each queue was created, or came to its group.
	arrivedMs map[mq.QueueID]int64
}

// record counts what a metadata entry did. All nodes apply each entry, and apply it again after
// a restart. Only the metadata leader counts, so that the sum over all nodes has each queue once.
func (c *churn) record(changes []meta.Change, leads bool, nowMs int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.arrivedMs == nil {
		c.arrivedMs = map[mq.QueueID]int64{}
	}
	for _, change := range changes {
		switch x := change.(type) {
		case meta.QueueCreated:
			c.arrivedMs[x.Queue.ID] = nowMs
			if leads && x.Queue.Role == meta.ClientQueue {
				c.created++
			}
		case meta.QueueRegrouped:
			c.arrivedMs[x.Queue.ID] = nowMs
		case meta.QueueDeleted:
			delete(c.arrivedMs, x.Queue.ID)
			if leads && x.Queue.Role == meta.ClientQueue {
				c.deleted++
			}
		}
	}
}

func (c *churn) counts() (created, deleted uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.created, c.deleted
}

// IdleSinceMs is since when nothing has happened to a queue that this node leads, or 0 if that is
// less than quiet ago. It is never too early: a leader knows nothing of the time before its own.
func (b *Broker) IdleSinceMs(q *shard.QueueStats, quiet time.Duration) int64 {
	b.churn.mu.Lock()
	arrivedMs, known := b.churn.arrivedMs[q.ID]
	b.churn.mu.Unlock()
	nowMs := b.nowMs()
	if !known || q.Changed || q.ChangedMs != 0 && nowMs-q.ChangedMs < quiet.Milliseconds() {
		return 0
	}
	return max(q.ChangedMs, arrivedMs, q.Since.UnixMilli())
}

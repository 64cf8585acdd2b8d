package broker

import (
	"warren/broker/shard"
	"warren/mq"
)

// QueueSizes returns the sizes of the queues and streams that have messages in this node's replicas, in no order. A
// queue that is moving can have an element for each of its two groups.
func (b *Broker) QueueSizes() (sizes []shard.QueueSize) {
	for _, s := range b.allShards() {
		sizes = s.AppendSizes(sizes)
	}
	return sizes
}

// ReplicatedBytes returns the size of the messages in this node's replicas of durable queues and streams.
func (b *Broker) ReplicatedBytes() (bytes int64) {
	for _, s := range b.allShards() {
		if _, isLocal := s.Group().Local(); !isLocal {
			bytes += s.BodyBytes()
		}
	}
	return bytes
}

// BlockedQueues calls blocking.Table.BlockedQueues.
func (b *Broker) BlockedQueues() []mq.QueueID { return b.Blocked.BlockedQueues() }

// QuotaUsage calls blocking.Table.QuotaUsage.
func (b *Broker) QuotaUsage(vhost string) int64 { return b.Blocked.QuotaUsage(vhost) }

// IsAtQuota calls blocking.Table.IsAtQuota.
func (b *Broker) IsAtQuota(vhost string) bool { return b.Blocked.IsAtQuota(vhost) }

// FindCriticalDisk calls blocking.Table.FindCriticalDisk.
func (b *Broker) FindCriticalDisk(id mq.GroupID) mq.NodeID { return b.Blocked.FindCriticalDisk(id) }

// StoredBytes returns the size of the messages in all this node's replicas, including its transient queues and kept messages.
func (b *Broker) StoredBytes() (bytes int64) {
	for _, s := range b.allShards() {
		bytes += s.BodyBytes()
	}
	return bytes
}

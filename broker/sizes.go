package broker

import "warren/broker/shard"

// QueueSizes returns the sizes of the queues and streams that have messages in this node's replicas, in no order. A
// queue that is moving can have an element for each of its two groups.
func (b *Broker) QueueSizes() (sizes []shard.QueueSize) {
	for _, s := range b.allShards() {
		sizes = s.AppendSizes(sizes)
	}
	return sizes
}

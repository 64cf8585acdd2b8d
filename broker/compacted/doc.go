// Package compacted is the client of compacted queues: hidden durable queues that map sorted keys to a small header
// and a message. It does not interpret keys, headers or messages. fsm/queue applies the writes, and broker/shard
// serves the reads.
//
// A queue is created by its first write and deleted with its vhost. Writes travel in the batches of the node's
// outboxes. The leader's node rewrites a queue's messages when they pin too much garbage.
//
// Store.mu guards only the Store's own maps, and is never held while waiting.
//
// Invariants:
//   - The writes of one caller to one queue are applied in order, and each at most once.
//   - Reads and writes are linearizable. Each page of a scan is a separate read.
//   - No node writes to a queue before every node with a View lease knows the queue.
package compacted

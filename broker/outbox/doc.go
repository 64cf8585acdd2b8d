// Package outbox sends a node's publishes and settlements to queue groups in numbered batches. A batch is
// retained until the group's leader reports it as committed, and is resent after a leader change or a lost
// connection. The package is independent of routing, of clients, and of how a leader handles a batch.
//
// A Set holds one Sender per group. Sender.mu guards all of a Sender's state. The lock order is
// Set.resumeLock, then Set.mu, then Sender.mu. Waiters are notified after Sender.mu is released, but
// mq.HoldListener is called with it held.
//
// Invariants:
//   - Batches are numbered consecutively per Origin and sent in order, so the group detects duplicates and
//     gaps.
//   - A settlement may be sent ahead of earlier messages, but a message never overtakes a settlement.
//   - A message overtakes only messages of other publishers for other queues.
//   - At most queue.RefusalsKept batches with messages are in flight.
//   - Each Waiter is notified at most once. After a timeout, its message may still be committed.
//   - Publishers block while the outbox is full. Settlements and forwarded messages never block.
//
// Subpackage forward sends messages that have no publisher, and alarm blocks publishers during resource
// alarms.
package outbox

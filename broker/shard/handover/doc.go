// Package handover transfers messages from the queues of one group to other queues: dead letters, delayed
// messages that are due, messages that an operator moves or copies, and those of atomic transactions.
//
// A Sender belongs to the leader of a group and lives for one term. It does not decide which messages leave,
// and knows nothing of consumers or of whether the source queue still exists.
//
// The Shard's lock guards the Sender and its Transfers. Sender.mu guards only the confirms that the outboxes
// deliver, and Transit.mu the counters shared by a node's Senders. Both may be taken with the Shard's lock
// held, never the reverse. Routing and sending run on the Sender's goroutine without the Shard's lock.
//
// Invariants:
//   - A message stays in its queue until its destinations have committed it.
//   - It enters each destination once.
//   - The transfers of one queue enter a destination in the order in which they began, also if it is full. Only
//     one that waits for another group, or does not wait in line, can be overtaken.
//   - A waiting transfer takes about two bytes of memory, apart from a bounded number.
package handover

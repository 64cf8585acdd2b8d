// Package handover transfers messages from the queues of one group to other queues: dead letters, delayed
// messages that are due, messages that an operator moves or copies, those of atomic transactions, and kept messages
// that an undo or a replay brings back.
//
// Messages from one source queue reach each destination once and in order, and one destination never delays another.
//
// A Sender belongs to the leader of a group and lives for one term. The leader decides that a message leaves, for
// example when a consumer's reject is committed, and withdraws it from consumers. A new leader finds such rejects in
// the state, in their order. The message stays stored in its queue until the last of these steps:
//
//  1. Begin (source.go). The log records the message's address. It waits behind the earlier ones of its source.
//  2. Route (routing.go). The log records its destination queues, whether or not they have room, and gives it a ticket.
//  3. Send (list.go). It joins one list for each destination, in the order of tickets. A list sends a window from its
//     head. After any refusal it waits, and sends again from its head. For a full queue, it first asks that queue's
//     leader for places (full.go).
//  4. End (transfer.go). When all its lists have passed the message, the log removes it from its source.
//
// A destination accepts a ticket once, and only after its predecessor (fsm/queue/receipt.go). Sending a message again,
// or too early, is therefore harmless, and no timer affects the order. If a destination gets a new leader, this node's
// outbox resends what has no result. If the source does, a new Sender rebuilds the lists from the records of steps 1
// and 2, and sends again from their heads. It knows nothing else: not the refusals, nor how long messages have waited.
//
// A message ends without reaching a destination if it has none, if all are deleted, if an operator drops it, or if it
// may not wait any longer for a full queue (full.go and overdue.go).
//
// A waiting message takes a few bytes (entries.go). Its body is loaded only to route or send it (load.go).
//
// The Shard's lock guards the Sender, except for the results under Sender.mu. Transit.mu guards what a node's Senders
// share. Both may be taken with the Shard's lock held, never the reverse. Messages are routed and passed to the
// outboxes on the Sender's goroutine, without the Shard's lock.
package handover

// Package queue is the replicated state machine of one queue group.
//
// For each queue, the state holds the last seq, the delivered high-water mark, the set of live messages,
// their return counts, the handovers in progress, removal counters, deduplication keys and the metadata index
// that its leader needs. It may keep removed messages (kept.go). A compacted queue also has an index of its keys. For each home node, the state holds the
// last applied batch, the recent refusals and outcomes, and a partly received large message.
//
// The package has no clock and does no I/O. It knows nothing of Raft, consumers, body storage or the
// topology. Apply executes what the leader proposed and reports the outcome as Effects. A State has no locks:
// one goroutine uses it at a time.
//
// Invariants:
//   - Apply is deterministic. It validates a whole entry first, and then cannot fail.
//   - A batch is applied once and in order, however often it is proposed. Each copy has the same results.
//   - A closed queue stores no message.
//   - A removed message never becomes live again. A kept one is in exactly one set, or in the recall queue of an undo.
//   - A transaction takes effect entirely or not at all, and at most one transaction settles a message.
//   - A purge, move, handover, freeze or closing takes effect only if it is logged in the term in which it was
//     decided.
//   - Equal states have equal snapshots and digests, regardless of how they were reached.
//   - A snapshot restores the state that wrote it, so a replica may use it in place of any prefix of the log.
package queue

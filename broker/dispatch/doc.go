// Package dispatch decides which consumer gets which message of a queue.
//
// A Queue is state of the group's leader. It is created when a term begins and discarded when it ends; none
// of it is replicated. It has no locks: the caller serializes all calls. It has no clock, does no I/O, and
// knows messages only by seq, rank, key and size.
//
// Invariants:
//   - A live seq is ready, deferred, scheduled, or checked out to exactly one Key.
//   - No seq is handed out above the delivered high-water mark, which the caller passes as limit.
//   - A message that is not flagged as redelivered has reached no client before.
//   - A consumer gets no delivery beyond the limit of its Grant, or beyond its prefetch count (see prefetchcount.go).
//   - A requeued message returns to its original position within its rank. Only a consumer on probation skips it, for a time.
//     In a keyed queue, it keeps its position within its key.
//   - A keyed queue hands out a seq only while fewer earlier seqs with its key than its concurrency are unsettled.
package dispatch

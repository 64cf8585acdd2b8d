// Package stream groups the broker's support for streams. It has no code of its own; the replicated state
// machine is in fsm/stream.
//
// On the nodes that have a replica:
//   - streamlog applies a stream group's log, writes the segment files and serves reads.
//   - retention runs on the leader, and turns arguments and policies into commands in that log.
//
// On the node that a client is connected to:
//   - streamclient appends through the outbox, queries the leader, and reads from any replica.
//   - streamconsumer adds prefetch, acknowledgements and offset tracking to a streamclient cursor.
//
// Package streamactive spans both: nodes report their single active consumers, and the leader grants leases.
//
// Invariants:
//   - A stream changes only through its group's log, so a file position is valid on every replica.
//   - A replica writes only committed chunks, so reads need no leader.
//   - A named publisher's entry is never stored after an earlier one was lost.
//   - A tracked offset may lag, which repeats messages, but it never skips one.
//
// Each subpackage guards its own state; they share no lock.
package stream

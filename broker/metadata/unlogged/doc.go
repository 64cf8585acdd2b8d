// Package unlogged replicates the declarations, bindings and deletions of exclusive queues with generated names
// in memory, so that a short-lived queue never reaches the metadata log. It does not check permissions.
//
// The owner of the queues logs a meta.Reservation, which gives it queue IDs. It then applies each change to its own
// View, sends it to every other member, and answers once all have acknowledged it. After a second, it logs the
// changes that are still in effect in one meta.Release, and the queues become ordinary ones. A node's View is the
// log, plus its copy of the changes of each reservation in that log.
//
// There is no retransmission and no recovery. Whatever else happens, the owner releases the reservation at once,
// and the log's own rules apply: a member that is slow, disconnected or misses a frame; a process that starts; an
// operation that must be ordered after an unlogged change.
//
// Overlay.mu guards all state, and is held while a View is published. One goroutine runs each reservation of this
// node.
//
// Invariants:
//   - A change is answered only after every member has it in its View, or after its Release is visible. Leases
//     therefore need not cover unlogged changes.
//   - A node's copy is a prefix of the owner's changes, and a Release has the effect of all of them. A deleted
//     queue therefore never reappears.
//   - A process routes only after the reservations that precede its first incarnation have ended (AwaitLogged).
//     It was a member when each later one began, so it has acknowledged every change that was answered.
//   - Only the owner changes an unlogged queue. Any other operation on it waits for the Release.
//   - A node acknowledges no binding while it deletes an exchange with if-unused, so the log orders the two.
//   - Every reservation of a live incarnation is released, even one whose Reserve is committed late.
//   - The changes of a reservation are bounded, and so are a Release and the work for each entry of the log.
package unlogged

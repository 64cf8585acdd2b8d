// Package shard is one node's replica of a queue group.
//
// A Replica applies the group's log, stores message bodies in memory and on disk, and takes snapshots. For
// each term in which the node leads, it has a leader, whose features deliver, expire, limit, move and delete
// messages. A leader's state is not replicated and ends with its term.
//
// Read messagepath.go first: it states the order in which a message is admitted, applied, dispatched and settled.
// leader.go lists the features, each of which uses only those below it. leaderqueue.go has their state of one queue.
//
// A replica does not know whether its log is replicated or local. It knows clients only by the frames of
// their nodes, and does not know exchanges, bindings or the routes of dead letters.
//
// One mutex, core.mu, guards the Replica, its leader, and the leader's proposer and handover sender. It is
// never held during disk I/O. Timers and goroutines re-enter a leader through leader.ifLeading, which ends with
// a dispatch.
//
// Invariants:
//   - The replicated state changes only in Apply and Restore, identically on every replica.
//   - A leader's decisions carry its term and are void in any other term.
//   - A new leader delivers nothing until the nodes have resumed, are lost, or have timed out.
//   - No leader delivers by a record that predates an acknowledged pause, resume or change.
//   - A queue is deleted, and a message dropped by policy, only on metadata confirmed as current.
//   - A closed queue has no leaderQueue. Every leader continues its deletion.
package shard

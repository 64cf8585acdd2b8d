// Package meta is the replicated state machine of the cluster's metadata: vhosts, users, permissions,
// policies, exchanges, queues, bindings, nodes and their incarnations, groups, settings, parameters,
// links and the trash.
//
// It has no clock and does no I/O, and knows nothing of Raft or messages. Authorization is checked against a
// View before an operation is proposed.
//
// A State has no locks and belongs to one goroutine. It publishes Views, which are immutable, share their
// trees with the State, and are safe for concurrent use. A View may be arbitrarily old; irreversible actions
// require a Current.
//
// Invariants:
//   - Apply is deterministic: the same log gives the same snapshot bytes on every node.
//   - A record is never modified once a View contains it. A change stores a new record.
//   - An entry that is logged in a term other than the one it was decided in has no effect.
//   - Queue IDs, exchange versions and relocation attempts are serials: log index << 12 | operation number.
//     The ID of an unlogged queue is a serial that no operation has (unlogged.go).
//   - Effective policy arguments are derived. Snapshots omit them, and Restore recomputes them.
//   - A new operation or format is used only from its feature level on (level.go).
package meta

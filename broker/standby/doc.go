// Package standby keeps a second cluster in the state that its primary had a moment ago, and changes their roles.
//
// The standby's metadata leader pulls rounds (follower.go, round.go). For each, a node of the primary cuts all
// groups and the metadata at one instant (cut.go), and their leaders keep the captures (server.go). The standby
// stages the changes in its groups' logs (transfer.go), and commits them with one metadata entry. It has the
// primary's groups, queue IDs and seqs, so a promotion is like a restart of all nodes.
//
// The role and its progress are replicated (state.go), and change only by compare-and-swap. Whichever node leads
// the metadata does the work that they call for (service.go), so any node may die at any step.
//
// Beside the rounds, that node reports to the primary (watch.go), learns its addresses (addresses.go), and calls
// former primaries (former.go). A primary stores the reports (records.go).
//
// Invariants:
//   - The committed state of a standby is one that its primary had, at or after the replication point.
//   - A standby copies only a state that descends from its own (lineage.go).
//   - A round is numbered by a revision that its follower has written, so no two followers share a number.
//   - All groups learn that a round is committed before the next one begins.
//   - In a handover, the primary becomes a standby before its successor is promoted.
//   - The primary keeps one capture of each group for a standby, and few messages that only it needs (pins.go).
//   - A standby records that it has no replication point before it drops a committed message early (space.go).
package standby

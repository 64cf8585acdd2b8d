// Package raftgroup runs one Raft group on a node: its stores, its state machine, elections, snapshots, and
// the rebuild of a damaged replica. It does not interpret entries or locate other nodes. It wraps
// hashicorp/raft v1.8.0, and works around that version's defects; raftdefects_test.go pins several.
//
// A Group owns its stores and its Machine from Open to Close. Raft itself may be restarted in place on them.
// Each such run is a raftRun with its own transport, and Group.raft is nil between two runs.
//
// Raft's apply goroutine calls the Machine's Apply, Snapshot and Restore. The leadership goroutine calls Lead
// and Follow, and performs restarts. One goroutine completes proposals in order. Others run elections, take
// snapshots, save the committed mark, and wait for the end of a rebuild.
//
// Group.proposeMu orders proposals, and is held while Group.raft changes. It and proposals.completeMu are
// each taken before proposals.mu. Group.reloadMu serializes changes of Raft's reloadable configuration.
// history.exportMu is taken before the transport's recycling lock.
//
// Invariants:
//   - The Machine is given no entry twice, even across a restart in place.
//   - Lead is called only after all entries of earlier terms are applied, and alternates with Follow.
//   - Every proposal completes exactly once, in proposal order.
//   - A damaged replica does not campaign. One that is being rebuilt does not vote either.
//   - A rebuild and Leave keep the term and the vote. If they are lost, all other nodes must report their
//     terms before the replica starts.
//   - Before a leader overwrites entries that this replica knows to be committed, a copy is saved.
package raftgroup

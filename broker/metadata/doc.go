// Package metadata is a node's replica of the cluster metadata. It applies the metadata log, proposes
// changes, delays their acknowledgement until they are visible on all nodes, and maintains the node's lease
// on its View. It does not check permissions, handle messages or act on changes.
//
// Only Apply and Restore, which the log calls from one goroutine, touch the mutable state. They publish
// immutable Views, which are read without a lock. On the leader, one goroutine batches proposals.
// Subpackage unlogged adds the changes that are not in the log yet to each View.
//
// Replica.mu guards leadership and digests, visibility.mu the leader's record of each node's progress, and
// ViewLease.mu lease renewal. None of them is held while another is acquired.
//
// Invariants:
//   - A change is acknowledged only after every live node has applied it, or has been excluded as lagging,
//     and no lease on an older View remains.
//   - A node that holds a lease has therefore applied every acknowledged change.
//   - At most one entry is in flight.
package metadata

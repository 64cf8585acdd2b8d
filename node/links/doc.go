// Package links runs each shovel, federation link and migration link on exactly one node. See ADR 48.
//
// The metadata defines which links should run, and has a record with each link's owner and epoch.
// Manager.Run has two goroutines, each of which owns its state:
//
//   - The assigner (assign.go) assigns free links while this node leads the metadata.
//   - The supervisor (supervise.go) starts and stops a task for each link that this node owns.
//
// Each task runs a link (run.go) and updates its status (status.go). Manager.mu guards the map of
// statuses, and is acquired before status.mu.
//
// Three rules keep a link from running twice. A link is never taken from a live owner. A task starts only
// on current metadata, and stops when the node's lease expires, before the leader can end its incarnation.
// Every operation on a record names the epoch that it expects.
package links

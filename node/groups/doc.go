// Package groups reconciles a node's Raft groups with the metadata. It does not know the contents of a replica.
//
//   - Replicas opens, rebuilds and deletes the local replicas.
//   - Members admits nodes and changes the Raft configurations of the groups that this node leads.
//   - Leaders transfers leaderships.
//   - Placer assigns replicas to nodes, on the metadata leader.
//   - Startup waits until a starting node has all of its replicas.
//   - Spreader assigns queues to groups, on the metadata leader.
//
// The local View can be arbitrarily stale, so it only indicates whether there may be work. The work is then
// decided on a meta.Current. An idle node therefore sends no requests to the metadata leader, and its open
// replicas elect leaders and serve clients without that leader.
//
// Replicas, Members and Spreader each guard their state with their own mutex. The mutexes are never nested.
//
// A node bootstraps a group at most once, a group's configuration changes by one member at a time, and a
// replica is retired only after the group's leader has confirmed that the node is not a member.
package groups

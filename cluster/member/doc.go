// Package member discovers other nodes and brings a new node into a cluster. It does not depend on Raft:
// a JoinHandler decides whether a node may join.
//
// Gossip reports which nodes appear to be alive; its view is only a hint. Addresses tracks where nodes
// listen, and saves the members' addresses in node.json. Discovery tries the join list and the known
// addresses for the node's lifetime. Bootstrapper runs until the node belongs to a cluster, either by a
// two-phase bootstrap with other fresh nodes or by a join request.
//
// All durable state is in the node's identity.Identity. A node takes part in one bootstrap attempt at a
// time, and never changes its cluster id once it has one.
//
// Gossip.mu is taken while memberlist holds its own lock, and Addresses.mu inside Identity.Update.
// Neither is held during I/O.
package member

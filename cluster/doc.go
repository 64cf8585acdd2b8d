// Package cluster manages one node's membership, its connections to the other nodes, and its Raft groups. It
// carries bytes, and knows nothing about AMQP, queues or the meaning of log entries.
//
// Cluster wires the subpackages together:
//
//   - identity and member: the node's id, discovery, gossip, bootstrap and joining
//   - port and admission: the cluster port, its handshake, and which peers may connect
//   - wire, rpc, lane and relay: frames, calls, the broker's connections, and routing around a broken path
//   - crash: proof that a peer's process has exited
//   - raftgroup and transport: one Raft group, and its network side
//
// The lifecycle is New, handler registration, Start, WaitFormed, OpenGroup and Close. Cluster owns the lock
// on the data directory, the WAL, the port and all background goroutines; Close releases them.
//
// Each table has its own mutex. groupTable.mu is held only for lookups and updates, never while a group opens
// or closes. overwrittenCopies.mu is held while a replica is exported, and is taken before groupTable.mu.
// ackedPeers.mu is held across an fsync.
//
// Invariants:
//
//   - A group is open at most once, and has at most one registered transport.
//   - Before a peer's Raft requests are served, the peer is durably recorded, or the record is removed
//     (ackedPeers). A restarted node does not vote while a lease may depend on the responses of its previous
//     process (priorLeases).
//   - A replica that may have lost acknowledged entries neither votes nor campaigns until it is rebuilt.
//   - Gossip is only a hint. Raft decides membership, and only a lifeline proves a crash.
package cluster

// Package broker assembles one node's part of the broker from its subsystems, and passes frames, requests
// and metadata changes to them. Sessions and shards communicate only by frames, also within one node.
//
// The subsystems, in import order:
//
//   - mqttsession: the owners of MQTT client ids, session expiry, wills and inbound QoS 2
//   - session: this node's clients, and their publishes, consumers and settlements
//   - shard: the replica of a queue group, and its leader
//   - admin: backups, dead-letter scans, message moves and queue relocations
//   - stream: stream replicas, their clients and their retention
//   - outbox: numbered batches from this node to each group
//   - route: the queues that a message reaches from an exchange
//   - topology: declarations, bindings, deletions and their permissions
//   - metadata: the metadata replica, and the visibility of changes
//   - peer: the protocol between the brokers of two nodes
//   - dispatch: which consumer gets which message of a queue
//   - browse: the queries and responses for reading a queue without consuming
//
// Broker.mu guards only the tables of shards and retention keepers, and the closed flag. Each subsystem has
// its own locks.
//
// The package knows neither sockets nor Raft: frames go over a peer.Lane, and entries into a peer.GroupLog.
// docs/internals/ARCHITECTURE.md follows a message through it.
package broker

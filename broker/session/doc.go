// Package session serves the clients that are connected to this node, in any protocol. A Session is one
// client connection: it publishes, consumes, settles and changes the topology. Home assembles the components
// that sessions share, and dispatches frames and metadata changes to them. The package does not handle
// sockets or protocol frames, and reaches a queue only through its leader, which may be any node.
//
// This node owns the record of its consumers and their unacknowledged messages. That record outlives queue
// leaders: tracker sends it to each new leader in a resume.
//
// The lock order is tracker.resumeMu, consumer.sinkMu, consumer.mu. The outboxes' locks and consumers.mu also
// follow tracker.resumeMu. A sink's Deliver is never called with consumer.mu held.
//
// Invariants:
//   - A new leader learns of each delivered message exactly once, as either held or settled.
//   - A consumer's deliveries reach its sink in order, even while a large body is fetched.
//   - A message is routed only with metadata that was current after it arrived (see metadata.ViewLease).
//   - A session's requests do not overtake its earlier publishes.
//
// Subpackage queueclient sends requests to queue leaders, directreply implements Direct Reply-To, and fanout
// serves transient MQTT sessions.
package session

// Package route finds the queues that a message reaches from an exchange. It follows exchange-to-exchange
// bindings, alternate exchanges and CC and BCC keys, and handles exchanges that delay, retain or deduplicate
// messages. It also builds and routes dead letters and other handovers. It does not deliver messages or check
// permissions.
//
// A Router is safe for concurrent use. Its only state is a cache of immutable compiled exchanges, each with a
// cache of expensive topic matches under its own lock. The state of one routing pass is in a walk, which is
// confined to the calling goroutine.
//
// Invariants:
//   - A message is routed with the caller's View, even if a newer exchange is cached.
//   - Each exchange is visited once and each queue is reached once, so cycles terminate.
//   - Random choices for a handover are seeded with its identity, so that retries repeat them.
//
// Subpackage address describes a handover's reason and destination, and tail copies messages for live tails.
package route

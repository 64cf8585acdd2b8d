// Package frontend has everything that client connections share, whatever their protocol: accepting, TLS,
// limits, logins, alarms, draining, the output path, and the lists and counters that operators see. It imports
// no protocol.
//
// A Protocol only decodes and encodes frames. It gets a Conn that has passed the limits and the TLS handshake,
// and calls Conn.Login, Conn.Open, Conn.Start and Conn.OpenChannel, in this order. Each step applies its own
// restrictions and records its own metrics and audit events, and no other path leads to the broker.
//
// The Server owns the list of connections and the totals. Each Conn has a reader goroutine, which runs
// Protocol.Serve and owns the input, and a writer goroutine, which runs WriteQueue.Run and owns the Writer.
// Any goroutine adds output to the WriteQueue. A protocol with many idle clients saves their stacks with
// Conn.Continue and WriteQueue.RunOnDemand.
//
// Locks:
//   - Server.mu guards the list of connections.
//   - The WriteQueue's lock guards the queued output, and the protocol's delivery tags and UnackedSets.
//   - Conn.mu guards the channels and their consumers. It may be taken under the WriteQueue's lock.
//   - Conn.blockMu orders blocked notifications, and reservations.mu guards the reserved input. Each is taken
//     before the WriteQueue's lock.
//   - output.mu orders the changes of the write deadline.
//
// Invariants:
//   - Output is written in the order in which it was queued. Adding to the queue never blocks.
//   - Link credit bounds the queued deliveries, and is returned only after the socket has taken their bytes,
//     not when they are spooled. UncreditedBytesMax bounds other output, by blocking the reader.
//   - Queued output counts in the node's memory budget until it is written or spooled. An idle connection holds
//     no write buffer.
//   - When Protocol.Serve returns, the connection's session and memory are released. A panic ends only its
//     own connection.
package frontend

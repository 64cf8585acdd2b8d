// Package peer implements the protocol between the brokers of two nodes: frame and request kinds, the table
// of group leaders, pending requests, flow control for deliveries, and the transfer of bodies that are too
// large for a frame. It does not interpret queues, clients or metadata.
//
// Each node has one Peers, which is safe for concurrent use. The leader table, the pending requests, the lent
// bodies and each Window have their own mutex. Bodies.mu may be held while Window.mu is acquired. Callbacks
// run without these locks.
//
// Invariants:
//   - Frames between two nodes arrive in order, or both nodes see the connection fail (see Lane).
//   - A route to a leader may send a request more than once, so its handler must tolerate duplicates.
//   - Request IDs and loan numbers start at random values, so that a restarted process does not mistake its
//     predecessor's for its own.
//   - The previous release ignores trailing fields, so new fields go at the end of a frame.
//   - The number of a frame or request that no longer exists is not used again.
package peer

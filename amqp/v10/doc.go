// Package v10 is the server side of AMQP 1.0. It converts the frames of a connection that package frontend has
// accepted into calls to the broker. A session is a frontend.Channel. A link has a linkHandler, which its
// terminus selects: a publisher, a consumer, the management node or the transaction coordinator.
//
// A connection has two main goroutines. The reader handles the frames in order. The writer runs the encoder,
// which assigns delivery ids, splits messages into frames, and holds them while the client's window is closed.
//
// Locks:
//   - connection.mu guards the sessions and links. Its holder is called the handler, and may wait for the broker.
//     The reader is the handler except while it waits for the socket. Other goroutines use connection.post.
//   - The WriteQueue's lock guards the queued output and the state that the broker's callbacks use. It is taken
//     after connection.mu, and methods named Locked require it.
//
// Invariants:
//   - The frames of a link are written in the order in which they were queued, and none follows its detach.
//   - A session's delivery ids have no gaps.
//   - A link's handler is released exactly once, before the frame that ends the link is queued.
//   - The handler flushes batched publishes and settlements before it releases connection.mu.
package v10

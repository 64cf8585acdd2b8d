// Package amqp is the server side of AMQP 0-9-1. It converts the frames of a connection that
// package frontend has accepted into calls to its session and channels. It manages connections,
// channels, delivery tags and confirms, and knows nothing of queue storage, routing or other nodes.
//
// A connection has two main goroutines. The reader owns the socket's input and executes non-blocking
// methods itself, so a publish or an ack needs no goroutine switch. The writer owns the output: it
// runs frontend.WriteQueue.Run, which passes batches of queued items to the encoder. While the writer is idle, the
// reader may write small output itself; see direct.go.
//
// Each channel number has a slot, which one goroutine owns at a time. A method that may block on the
// broker takes ownership from the reader and runs on its own goroutine (runAsync). The channel's later
// frames wait in a backlog, while the reader continues to serve other channels. One limit covers the backlogs
// of all channels.
//
// Locks:
//   - The writeQueue's lock guards the queued output, and the consumers and deliveries of all channels.
//   - confirmTracker.mu guards one channel's publish outcomes.
//   - slot.mu guards one slot's memory reservations.
//   - consumer.resizeLock serializes credit updates to the broker. It is taken before the writeQueue's lock.
//
// The three mutexes are never held together.
//
// Invariants:
//   - A channel's frames are handled in the order of their arrival.
//   - Deliveries are written in tag order, after their consumer's basic.consume-ok.
//   - A publish is confirmed at most once, and after its basic.return.
//   - The reader flushes batched publishes and settlements before it blocks.
package amqp

// Package client is the AMQP client of links, and of `warren publish` and `warren consume`. It passes the
// bytes of properties through unchanged, and keeps messages within the node's memory budget. Its types
// are safe for concurrent use, unless noted otherwise.
//
// A Conn has a reader goroutine, which puts deliveries and confirms into each Channel's Inbox, and a
// writer goroutine, which sends buffered frames in batches. Each delivery holds a Lease on memory, or on
// the disk Spool, until the caller releases it. The reader pauses while the leases fill its window.
//
// A Session is the same for AMQP 1.0. It has either a Sender or a Receiver instead of channels.
package client

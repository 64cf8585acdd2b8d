// Package socket reads and writes TCP connections without waking Go's monitor thread. It does not
// know what they carry.
//
// Go expects that any system call may block, and wakes a thread that watches it. That thread then
// sleeps and wakes some more times until the process is idle again. At some thousand messages a
// second this is a large part of a node's changes of threads. Go's sockets never block, so nobody
// need watch these calls. Waiting, deadlines and Close are Go's as ever.
//
// The same thread interrupts a goroutine that computes for long. It begins to do so at the next
// timer of the process, or at the next call that is not made here (sysmon in runtime/proc.go).
package socket

import "net"

// Quick is c with cheaper reads and writes if it is a TCP connection, and c itself otherwise. Both
// stay one connection.
func Quick(c net.Conn) net.Conn {
	if t, ok := c.(*net.TCPConn); ok {
		return quick(t)
	}
	return c
}

// Gatherer is a connection that writes many pieces with one system call. Both methods use bufs up.
type Gatherer interface {
	// WriteAll writes all of bufs, and waits for room as Write does.
	WriteAll(bufs net.Buffers) error
	// WriteNow writes as much of bufs as the connection takes at once, and returns the rest; nil:
	// nothing is left. An error is left to the next write, which gets it, too.
	WriteNow(bufs net.Buffers) (rest net.Buffers)
}

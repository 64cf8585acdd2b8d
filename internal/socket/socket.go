// Package socket reads and writes TCP connections without waking Go's sysmon thread.
//
// The runtime assumes that any system call may block, and wakes sysmon to watch it. sysmon then sleeps and
// wakes several times until the process is idle again. At a few thousand messages per second that is a large
// part of a node's context switches. Go's sockets are non-blocking, so raw system calls are safe. Waiting,
// deadlines and Close still go through package net.
//
// sysmon also preempts long-running goroutines. It resumes doing so at the process's next timer, or the next
// system call from another package (see sysmon in runtime/proc.go).
package socket

import "net"

// Wrap returns c with cheaper reads and writes if it is a TCP connection, and otherwise c itself. Both refer
// to the same connection.
func Wrap(c net.Conn) net.Conn {
	if t, ok := c.(*net.TCPConn); ok {
		return wrapTCP(t)
	}
	return c
}

// Acknowledged returns how many bytes the peer of a TCP connection has acknowledged, or 0 if the system does
// not report it. It does not wait for a Write in progress.
func Acknowledged(c net.Conn) uint64 {
	if t, ok := c.(*net.TCPConn); ok {
		return acknowledged(t)
	}
	return 0
}

// VectorWriter is a connection that writes many buffers with one system call. Both methods consume bufs.
type VectorWriter interface {
	// WriteAll writes all of bufs, blocking like Write.
	WriteAll(bufs net.Buffers) error
	NonblockingWriter
}

// NonblockingWriter is a connection that can write without waiting for its peer.
type NonblockingWriter interface {
	// WriteNow writes as much of bufs as it can without blocking, and returns the rest, or nil. It reports no
	// errors: the next write gets the same error.
	WriteNow(bufs net.Buffers) (rest net.Buffers)
}

//go:build !linux

package socket

import "net"

// conn adapts a standard connection to VectorWriter.
type conn struct{ *net.TCPConn }

func wrapTCP(t *net.TCPConn) net.Conn { return conn{t} }

// WriteAll implements VectorWriter.
func (c conn) WriteAll(bufs net.Buffers) error {
	_, err := bufs.WriteTo(c.TCPConn)
	return err
}

// WriteNow implements VectorWriter. It writes nothing, because there is no non-blocking write on this
// platform.
func (conn) WriteNow(bufs net.Buffers) net.Buffers { return bufs }

func acknowledged(*net.TCPConn) uint64 { return 0 }

func kernelBytes(*net.TCPConn) uint64 { return 0 }

// LimitUnsent does nothing on this platform.
func LimitUnsent(*net.TCPConn, int) {}

// LimitReceived does nothing on this platform.
func LimitReceived(*net.TCPConn, int) {}

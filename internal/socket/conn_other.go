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

// EmptyBytes is unknown on this platform.
const EmptyBytes = 0

// ReceiveQueueBytes returns 0 on this platform.
func ReceiveQueueBytes(*net.TCPConn) int { return 0 }

// SendQueueBytes returns 0 on this platform.
func SendQueueBytes(*net.TCPConn) int { return 0 }

// ReceiveBufferBytes returns 0 on this platform.
func ReceiveBufferBytes(*net.TCPConn) int { return 0 }

// LimitUnsent does nothing on this platform.
func LimitUnsent(*net.TCPConn, int) (undo func()) { return func() {} }

// LimitReceived does nothing on this platform.
func LimitReceived(*net.TCPConn, int) (undo func()) { return func() {} }

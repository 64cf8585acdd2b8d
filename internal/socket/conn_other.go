//go:build !linux

package socket

import "net"

// conn is Go's own connection, as a Gatherer.
type conn struct{ *net.TCPConn }

func quick(t *net.TCPConn) net.Conn { return conn{t} }

// WriteAll is Gatherer's.
func (c conn) WriteAll(bufs net.Buffers) error {
	_, err := bufs.WriteTo(c.TCPConn)
	return err
}

// WriteNow is Gatherer's. Go has no write here that does not wait.
func (conn) WriteNow(bufs net.Buffers) net.Buffers { return bufs }

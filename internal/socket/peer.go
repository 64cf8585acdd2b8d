package socket

import (
	"net"
	"time"
)

// HasHungUp reports whether the input of a connection has ended, even if some of it is still unread. Reads then do not
// block. It returns false if the system cannot tell.
func HasHungUp(c net.Conn) bool {
	switch c := c.(type) {
	case *net.TCPConn:
		return hasHungUp(c)
	case interface{ HasHungUp() bool }: // a connection in memory
		return c.HasHungUp()
	}
	return false
}

// MayHideHangUp reports whether the end of the input could be waiting at the peer, behind data for which the receive
// buffer has no space. Only a write reveals that: a closed socket responds with a reset.
func MayHideHangUp(c net.Conn) bool {
	t, isTCP := c.(*net.TCPConn)
	return isTCP && mayHideHangUp(t)
}

// UnansweredFor returns for how long the peer's host has been silent, if TCP has to repeat data for it, and otherwise 0.
// TCP sends no keepalives in that state, and gives up only after many minutes.
func UnansweredFor(c net.Conn) time.Duration {
	t, isTCP := c.(*net.TCPConn)
	if !isTCP {
		return 0
	}
	return unansweredFor(t)
}

// EndInput makes reads return io.EOF instead of waiting, and reports whether it could. On Linux, they first return what
// has arrived.
func EndInput(c net.Conn) bool {
	t, isTCP := c.(*net.TCPConn)
	return isTCP && t.CloseRead() == nil
}

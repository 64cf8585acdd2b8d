package frontend

import (
	"math"
	"net"

	"warren/internal/socket"
)

const (
	// A read takes at most this part of a limited receive buffer, which keeps the protocol's own buffer small too.
	readDivisor = 8
	// A connection measures a buffer whenever observeAfterBytes have passed through it.
	observeAfterBytes = 64 << 10
)

func (s *Server) spareMemory() int64 {
	spare := s.config.Load().SpareMemory
	if spare == nil {
		return math.MaxInt64
	}
	return spare()
}

// trackBuffers makes the kernel's buffers of a new connection count against the node's memory.
func (c *Conn) trackBuffers() {
	t, isTCP := rawSocket(c.nc).(*net.TCPConn)
	if isTCP {
		c.in.buffer = c.server.receiveBuffers.Add(t, c.Config.Socket.ReceiveBytes > 0)
		c.out.buffer = c.server.sendBuffers.Add(t, c.Config.Socket.SendBytes > 0)
	}
}

func (c *Conn) untrackBuffers() {
	c.in.buffer.Remove()
	c.out.buffer.Remove()
}

// observeRead measures the receive buffer after a read that may have left input there. A layer such as TLS returns
// short reads even then.
func (in *input) observeRead(bytes int, isFull bool) {
	in.buffer.Consume(bytes)
	in.unobservedBytes += bytes
	if isFull && bytes >= smallReadBytes || in.unobservedBytes >= observeAfterBytes {
		in.unobservedBytes = 0
		in.buffer.Observe(0)
	}
}

// observeWrite is called before a write, which may block.
func (out *output) observeWrite(bytes int) {
	out.unobservedBytes += bytes
	if out.unobservedBytes >= observeAfterBytes {
		out.unobservedBytes = 0
		out.buffer.Observe(bytes)
	}
}

// CheckSockets sets or ends the limits of the connections' buffers, and returns the kernel's memory for them. It makes
// system calls for each.
func (s *Server) CheckSockets() (bytes uint64) {
	closed := s.counters.connectionsClosed.Load() // first, so that the difference is not negative
	open := s.counters.connectionsOpened.Load() - closed
	return open*socket.EmptyBytes + uint64(s.receiveBuffers.Check()+s.sendBuffers.Check())
}

// SocketLimits returns how often the receive buffers and the send buffers have been limited.
func (s *Server) SocketLimits() (receive, send uint64) {
	return s.receiveBuffers.Engagements(), s.sendBuffers.Engagements()
}

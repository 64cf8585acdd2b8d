package frontend

import (
	"net"

	"warren/internal/budget"
	"warren/internal/socket"
)

// The kernel lets the buffers of each socket grow to megabytes, and a container is charged for them. They fill when a
// consumer stops reading, or a publisher is slowed down. The nth open connection therefore gets only 1/n of an
// allowance, so that the sum grows with the logarithm of n.
const (
	unsentBytesMin = 16 << 10
	// The smallest receive buffer is 1/receivedFloorDivisor of the allowance, within these bounds. The upper one is
	// Linux's initial size. Below the lower one, a sender on loopback waits for timers.
	receivedFloorMin, receivedFloorMax, receivedFloorDivisor = 32 << 10, 128 << 10, 400
	// A read takes at most this part of a limited receive buffer, which keeps the protocol's own buffer small too.
	readDivisor = 8
	// From unlimitedBytes on, the kernel chooses. A node with few clients or much memory thus loses no throughput.
	unlimitedBytes = 4 << 20
)

// limitBuffers limits those buffers of a new connection whose size is not configured.
func (s *Server) limitBuffers(c *Conn) {
	config := c.Config
	t, isTCP := rawSocket(c.nc).(*net.TCPConn)
	if !isTCP {
		return
	}
	closed := s.counters.connectionsClosed.Load() // first, so that the difference includes this connection
	open := int64(s.counters.connectionsOpened.Load() - closed)
	allowance := config.Budget.Account(budget.Deliveries).Share()
	share := allowance / max(open, 1)
	if share < unlimitedBytes && config.Socket.ReceiveBytes == 0 {
		floor := min(max(allowance/receivedFloorDivisor, receivedFloorMin), receivedFloorMax)
		received := int(max(share/2, floor))
		socket.LimitReceived(t, received)
		c.in.readBytesMax = received / readDivisor
	}
	// Unsent bytes need less, because they do not include those in flight.
	if unsent := share / 4; unsent < unlimitedBytes && config.Socket.SendBytes == 0 {
		socket.LimitUnsent(t, int(max(unsent, unsentBytesMin)))
	}
}

// SocketBytes returns the kernel's memory for the connections. It makes system calls for each.
func (s *Server) SocketBytes() (bytes uint64) {
	for _, c := range s.connections() {
		bytes += socket.KernelBytes(rawSocket(c.nc))
	}
	return bytes
}

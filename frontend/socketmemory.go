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
	unsentBytesMin   = 16 << 10
	receivedBytesMin = 128 << 10 // Linux's initial size, so the window that the client has been offered stays valid
	// From unlimitedBytes on, the kernel chooses. A node with few clients or much memory thus loses no throughput.
	unlimitedBytes = 4 << 20
)

// limitBuffers limits those buffers of a new connection whose size is not configured.
func (s *Server) limitBuffers(nc net.Conn, config *Config) {
	t, isTCP := rawSocket(nc).(*net.TCPConn)
	if !isTCP {
		return
	}
	closed := s.counters.connectionsClosed.Load() // first, so that the difference includes this connection
	open := int64(s.counters.connectionsOpened.Load() - closed)
	share := config.Budget.Account(budget.Deliveries).Share() / max(open, 1)
	if share < unlimitedBytes && config.Socket.ReceiveBytes == 0 {
		socket.LimitReceived(t, int(max(share, receivedBytesMin)))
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

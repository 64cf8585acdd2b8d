package port

import (
	"net"
	"sync"
	"time"

	"warren/cluster/wire"
)

// prefixedConn replays bytes that were already read from a connection.
type prefixedConn struct {
	net.Conn
	prefix []byte
}

func (b *prefixedConn) Read(p []byte) (int, error) {
	if len(b.prefix) > 0 {
		n := copy(p, b.prefix)
		b.prefix = b.prefix[n:]
		return n, nil
	}
	return b.Conn.Read(p)
}

// configureSocket sets the options that detect a lost peer in seconds instead of minutes, and that speed up
// recovery from packet loss. Errors are ignored.
func configureSocket(c net.Conn, r Role) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	t.SetNoDelay(true)
	limit := userTimeout
	if r == RoleBulk || r == RoleTunnel {
		limit = bulkUserTimeout
	}
	if raw, err := t.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) {
			setUserTimeout(fd, limit)
			limitRetransmitBackoff(fd)
		})
	}
}

func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 3}
}

// SetRelayedRole configures an accepted connection for the role of the connection that it relays.
func SetRelayedRole(c net.Conn, r Role) {
	if k, ok := c.(*trackedConn); ok {
		configureSocket(k.raw, r)
	}
}

// trackedConn is a connection that removes itself from Port.conns when closed.
type trackedConn struct {
	net.Conn
	raw  net.Conn
	port *Port
	key  *secretKey // used in the handshake
}

func (c *trackedConn) Inner() net.Conn { return c.Conn }

// Close closes the socket without a TLS close_notify, which could block on a peer that does not read.
func (c *trackedConn) Close() error {
	c.port.closeConn(c.raw)
	return nil
}

// NotifyOnClose wraps c in a CloseNotifier.
func NotifyOnClose(c net.Conn) *CloseNotifier {
	return &CloseNotifier{Conn: c, Closed: make(chan struct{})}
}

// CloseNotifier is a connection that closes the channel Closed when it is closed.
type CloseNotifier struct {
	net.Conn
	once   sync.Once
	Closed chan struct{}
}

func (h *CloseNotifier) Inner() net.Conn { return h.Conn }

// Close closes the connection.
func (h *CloseNotifier) Close() error {
	h.once.Do(func() { close(h.Closed) })
	return h.Conn.Close()
}

// RawTCP returns the TCP socket under c if c passes bytes through unchanged. It returns false if the
// connection uses TLS or checksummed records, or is not a TCP connection.
func RawTCP(c net.Conn) (*net.TCPConn, bool) {
	t, ok := wire.Unwrap(c).(*net.TCPConn)
	return t, ok
}

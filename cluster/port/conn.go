package port

import (
	"net"
	"sync"
	"time"

	"warren/cluster/wire"
)

// prefixedConn is a connection whose first bytes were read already.
type prefixedConn struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (b *prefixedConn) Read(p []byte) (int, error) {
	if len(b.first) > 0 {
		n := copy(p, b.first)
		b.first = b.first[n:]
		return n, nil
	}
	return b.Conn.Read(p)
}

// configureSocket sets what the system needs to notice a silent peer (a lost one costs
// seconds, not minutes), and to get over lost packets. A socket that refuses is used as it is.
func configureSocket(c net.Conn, r Role) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	t.SetNoDelay(true)
	limit := userTimeout
	if r == RoleBulk {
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

// CarryRole has an accepted connection carry one of another role.
func CarryRole(c net.Conn, r Role) {
	if k, ok := c.(*trackedConn); ok {
		configureSocket(k.raw, r)
	}
}

// trackedConn is a connection that leaves the port's list when closed.
type trackedConn struct {
	net.Conn
	raw  net.Conn
	port *Port
	key  *secretKey // that the handshake used
}

// Inner is the connection as the handshake left it.
func (c *trackedConn) Inner() net.Conn { return c.Conn }

// Close closes the connection at once, without TLS's farewell, which could
// wait for a peer that does not read.
func (c *trackedConn) Close() error {
	c.port.closeConn(c.raw)
	return nil
}

// Hold has a connection tell when it is closed.
func Hold(c net.Conn) *Held { return &Held{Conn: c, Closed: make(chan struct{})} }

// Held tells when it is closed.
type Held struct {
	net.Conn
	once   sync.Once
	Closed chan struct{}
}

// Inner is the connection that nobody waits for.
func (h *Held) Inner() net.Conn { return h.Conn }

// Close closes the connection.
func (h *Held) Close() error {
	h.once.Do(func() { close(h.Closed) })
	return h.Conn.Close()
}

// RawTCP finds the socket of a connection that has neither TLS nor records.
func RawTCP(c net.Conn) (*net.TCPConn, bool) {
	t, ok := wire.Bare(c).(*net.TCPConn)
	return t, ok
}

package tunnel

import (
	"net"
	"sync"

	"warren/management/api"
)

// Listener passes the tunnels that the cluster port has admitted to an HTTP server. It is a management.Port.
type Listener struct {
	conns     chan net.Conn
	closed    chan struct{}
	closeOnce sync.Once
}

// NewListener returns an open Listener.
func NewListener() *Listener {
	return &Listener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Offer waits until the server has accepted a tunnel, or closes the tunnel if the server has stopped.
func (l *Listener) Offer(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		conn.Close()
	}
}

// Accept returns the next tunnel.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close refuses further tunnels.
func (l *Listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}

// Addr returns an empty address, because the Listener has no socket.
func (*Listener) Addr() net.Addr { return &net.TCPAddr{} }

// Secure returns ln: the cluster port has its own TLS.
func (*Listener) Secure(ln net.Listener) net.Listener { return ln }

// HTTPOptions returns the default limits.
func (*Listener) HTTPOptions() api.HTTPPort { return api.HTTPPort{} }

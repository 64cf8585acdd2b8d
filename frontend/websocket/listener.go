// Package websocket carries a protocol's byte stream over WebSocket (RFC 6455). It wraps a
// net.Listener, so protocols and connection limits work as they do on TCP. It does not know which
// protocol it carries.
package websocket

import (
	"bufio"
	"net"
	"sync"
	"sync/atomic"
)

// DefaultPath is the URL path that a listener serves unless Options name another one.
const DefaultPath = "/ws"

const (
	// readBufferBytes is small because every idle connection has this buffer. Longer reads bypass it.
	readBufferBytes = 1 << 10
	// writeBufferBytes lets a message share one system call or TLS record with its header.
	writeBufferBytes = 16 << 10
)

// Options are the settings of a WebSocket listener.
type Options struct {
	// Path is the URL path that is served. The default is DefaultPath.
	Path string
	// OtherPath is served too, unless it is empty.
	OtherPath string
	// AllowOrigins lists the web origins whose pages may connect. If it is empty, all may.
	// Requests without an Origin header do not come from a browser, and are always accepted.
	AllowOrigins []string
	// Binary sends all messages as binary. Otherwise, a message is text if it is valid UTF-8.
	Binary bool
	// BinaryOnly closes a connection on which the client sends a text message.
	BinaryOnly bool
	// HTTPAuth makes the request's Basic credentials available to the protocol.
	HTTPAuth bool
	// ConnectionMax limits the connections of the listener. 0 means no limit.
	ConnectionMax int
	// Subprotocols are the names that the protocol accepts, in order of preference.
	Subprotocols []string
}

type listener struct {
	net.Listener
	options   Options
	openConns atomic.Int64 // connections that were accepted and are not closed
	writers   sync.Pool    // of *bufio.Writer, so that idle connections have no write buffer
}

// NewListener returns a listener whose connections are of type *Conn. For wss://, pass a TLS listener.
func NewListener(ln net.Listener, o Options) net.Listener {
	l := &listener{Listener: ln, options: o}
	l.writers.New = func() any { return bufio.NewWriterSize(nil, writeBufferBytes) }
	return l
}

// Accept does not read from the connection, so a slow client cannot delay other clients.
func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.openConns.Add(1)
	return &Conn{Conn: nc, listener: l}, nil
}

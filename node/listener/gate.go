package listener

import (
	"net"
	"sync"
)

// gate is a listener that can refuse connections for a while, as a closed port does. Accept waits meanwhile.
type gate struct {
	addr net.Addr

	mu       sync.Mutex
	changed  sync.Cond
	socket   net.Listener
	refusing bool
	refusals int // how often refusing was set
	closed   bool
}

func newGate(socket net.Listener) *gate {
	g := &gate{addr: socket.Addr(), socket: socket}
	g.changed.L = &g.mu
	return g
}

// Addr implements net.Listener.
func (g *gate) Addr() net.Addr { return g.addr }

// Accept implements net.Listener.
func (g *gate) Accept() (net.Conn, error) {
	for {
		socket, before := g.awaitSocket()
		conn, err := socket.Accept()
		if err == nil {
			return conn, nil
		}
		_, after := g.awaitSocket()
		if after == before { // otherwise setRefusing has interrupted the call
			return nil, err
		}
	}
}

// awaitSocket waits until the socket listens or is closed for good.
func (g *gate) awaitSocket() (socket net.Listener, refusals int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.refusing && !g.closed {
		g.changed.Wait()
	}
	return g.socket, g.refusals
}

// setRefusing stops or resumes listening. After an error, the state is unchanged.
func (g *gate) setRefusing(refusing bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.closed || g.refusing == refusing:
		return nil
	case refusing:
		if err := g.stop(); err != nil {
			return err
		}
		g.refusals++
	default:
		socket, err := g.resume()
		if err != nil {
			return err
		}
		g.socket = socket
	}
	g.refusing = refusing
	g.changed.Broadcast()
	return nil
}

// stop closes a Unix socket, which cannot listen again. Its path needs no reservation.
func (g *gate) stop() error {
	if g.addr.Network() == "unix" {
		return g.socket.Close()
	}
	return stopListening(g.socket)
}

func (g *gate) resume() (net.Listener, error) {
	if g.addr.Network() == "unix" {
		return listenUnix(g.addr.String())
	}
	return resumeListening(g.socket)
}

// Close implements net.Listener.
func (g *gate) Close() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	g.changed.Broadcast()
	return g.socket.Close()
}

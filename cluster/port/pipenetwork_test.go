package port

import (
	"context"
	"net"
	"net/netip"
	"sync"
)

// pipeNetwork is a Network for simulated time that carries no packets. It holds the listeners by address, and
// all of them must exist before the first Dial. Package test/sim/network cannot be used, because it imports
// this package.
type pipeNetwork map[string]*pipeListener

func (n pipeNetwork) Listen(_ context.Context, addr string) (net.Listener, error) {
	n[addr] = &pipeListener{addr: netip.MustParseAddrPort(addr), pending: make(chan net.Conn, 1), closed: make(chan struct{})}
	return n[addr], nil
}

func (pipeNetwork) ListenPacket(context.Context, string) (net.PacketConn, error) {
	return unusedPacketConn{}, nil
}

func (n pipeNetwork) Dial(_ context.Context, addr string) (net.Conn, error) {
	l := n[addr]
	if l == nil {
		return nil, ErrRefused
	}
	local, remote := net.Pipe()
	l.pending <- remote
	return local, nil
}

type pipeListener struct {
	addr    netip.AddrPort
	pending chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.pending:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// unusedPacketConn supports only Close.
type unusedPacketConn struct{ net.PacketConn }

func (unusedPacketConn) Close() error { return nil }

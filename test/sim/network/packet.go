package network

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"warren/test/harness/fault"
)

// packetsMax is how many unread packets a port keeps.
const packetsMax = 64

// packetConn is a UDP socket.
type packetConn struct {
	host     *Host
	addr     netip.AddrPort
	incoming chan packet
	closed   chan struct{}
	once     sync.Once
}

type packet struct {
	from netip.AddrPort
	data []byte
}

// ListenPacket implements port.Network.
func (h *Host) ListenPacket(_ context.Context, addr string) (net.PacketConn, error) {
	addrPort, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	p := &packetConn{host: h, addr: addrPort, incoming: make(chan packet, packetsMax), closed: make(chan struct{})}
	if !h.terminated {
		h.net.packetConns[addrPort] = p
	}
	return p, nil
}

func (p *packetConn) WriteTo(b []byte, a net.Addr) (int, error) {
	to := a.(*net.UDPAddr).AddrPort()
	n := p.host.net
	n.mu.Lock()
	delay, lost := n.drawTransit(fault.Link{From: p.host.machine, To: machineOf(to.Addr().Unmap())})
	lost = lost || p.host.terminated
	n.record(p.addr, to, b)
	n.mu.Unlock()
	if lost {
		return len(b), nil
	}
	pkt := packet{p.addr, slices.Clone(b)}
	afterFunc(delay, func() {
		n.mu.Lock()
		receiver := n.packetConns[netip.AddrPortFrom(to.Addr().Unmap(), to.Port())]
		n.mu.Unlock()
		if receiver == nil {
			return
		}
		select {
		case receiver.incoming <- pkt:
		default:
		}
	})
	return len(b), nil
}

func (p *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case pkt := <-p.incoming:
		return copy(b, pkt.data), net.UDPAddrFromAddrPort(pkt.from), nil
	case <-p.closed:
		return 0, nil, &net.OpError{Op: "read", Net: "udp", Err: net.ErrClosed}
	}
}

func (p *packetConn) Close() error {
	p.once.Do(func() {
		n := p.host.net
		n.mu.Lock()
		if n.packetConns[p.addr] == p {
			delete(n.packetConns, p.addr)
		}
		n.mu.Unlock()
		close(p.closed)
	})
	return nil
}

func (p *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(p.addr) }

// SetDeadline does nothing, because nodes set no deadlines on UDP sockets.
func (p *packetConn) SetDeadline(time.Time) error { return nil }

func (p *packetConn) SetReadDeadline(time.Time) error { return nil }

func (p *packetConn) SetWriteDeadline(time.Time) error { return nil }

package network

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"warren/cluster/port"
	"warren/test/harness/fault"
)

// backlog is how many connections may wait for Accept.
const backlog = 128

// Host is the network interface of one process.
type Host struct {
	net     *Network
	machine int

	// net.mu guards the remaining fields.
	refusedPorts map[uint16]bool
	exposedPorts map[uint16]bool
	windows      map[uint16]int // by port
	terminated   bool
}

var _ port.Network = (*Host)(nil)

// Host returns the interface for a new process on a machine. If the machine had lost power, Host resets the
// machine's old client connections, and any other old connection on which the peer is retransmitting.
func (n *Network) Host(machine int) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range slices.Clone(n.streams) {
		for _, c := range s.ends {
			if s.poweredOff && c.closed && c.host.machine == machine && (s.unacknowledged || c.peer.host.machine == Clients) && !s.linkCut() {
				s.fail(syscall.ECONNRESET)
			}
		}
	}
	return &Host{net: n, machine: machine, refusedPorts: map[uint16]bool{}, exposedPorts: map[uint16]bool{}, windows: map[uint16]int{}}
}

// Refuse sets whether a port refuses connections although it has a listener.
func (h *Host) Refuse(port uint16, refuse bool) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.refusedPorts[port] = refuse
}

// Expose makes the listener on a loopback port accept connections to the machine's Address, too.
func (h *Host) Expose(port uint16) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.exposedPorts[port] = true
}

// SetWindow sets the flow control window of connections accepted at a port: writes block while the peer has
// that many unread bytes. Writes on other connections never block, because a writer may hold a mutex, and the
// clock of a synctest bubble stops while a goroutine waits for a mutex.
func (h *Host) SetWindow(port uint16, bytes int) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.windows[port] = bytes
}

// Kill ends the process. Its peers read the end of their streams.
func (h *Host) Kill() { h.terminate(false) }

// PowerOff ends the process without notice to its peers.
func (h *Host) PowerOff() { h.terminate(true) }

func (h *Host) terminate(silently bool) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	h.terminated = true
	maps.DeleteFunc(n.listeners, func(_ netip.AddrPort, l *listener) bool { return l.host == h })
	maps.DeleteFunc(n.packetConns, func(_ netip.AddrPort, p *packetConn) bool { return p.host == h })
	for _, s := range slices.Clone(n.streams) {
		for _, c := range s.ends {
			if c.host == h {
				c.close(silently)
			}
		}
	}
}

func opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Err: os.NewSyscallError(op, err)}
}

// Listen implements port.Network.
func (h *Host) Listen(_ context.Context, addr string) (net.Listener, error) {
	addrPort, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if addrPort.Port() == 0 {
		addrPort = netip.AddrPortFrom(addrPort.Addr(), h.net.nextPort())
	}
	l := &listener{host: h, addr: addrPort, pending: make(chan net.Conn, backlog), closed: make(chan struct{})}
	switch {
	case h.terminated: // a terminated process must not take the address from its successor
	case h.net.listeners[addrPort] != nil:
		return nil, opError("listen", syscall.EADDRINUSE)
	default:
		h.net.listeners[addrPort] = l
	}
	return l, nil
}

// Dial implements port.Network.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	peer := machineOf(to.Addr())
	for backoff := Retransmit; ; backoff *= 2 {
		h.net.mu.Lock()
		synDelay, synLost := h.net.drawTransit(fault.Link{From: h.machine, To: peer})
		ackDelay, ackLost := h.net.drawTransit(fault.Link{From: peer, To: h.machine})
		lost := synLost || ackLost || h.terminated
		h.net.mu.Unlock()
		wait := synDelay + ackDelay
		if lost {
			wait = backoff
		}
		t := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			t.Stop()
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		case <-t.C:
		}
		if !lost {
			return h.connect(to)
		}
	}
}

func (h *Host) connect(to netip.AddrPort) (net.Conn, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	if local := n.listeners[netip.AddrPortFrom(Loopback(machineOf(to.Addr())), to.Port())]; l == nil && local != nil && local.host.exposedPorts[to.Port()] {
		l = local
	}
	if h.terminated || l == nil || l.host.refusedPorts[to.Port()] || len(l.pending) == backlog {
		return nil, opError("connect", port.ErrRefused)
	}
	from := Address(h.machine)
	if to.Addr().IsLoopback() {
		from = to.Addr()
	}
	s := newStream(h, l.host, netip.AddrPortFrom(from, n.nextPort()), to)
	s.ends[1].window = l.host.windows[to.Port()]
	n.streams = append(n.streams, s)
	s.applyLinkState() // a link may have been cut during the handshake
	l.pending <- s.ends[1]
	return s.ends[0], nil
}

type listener struct {
	host    *Host
	addr    netip.AddrPort
	pending chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.pending:
		return c, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: net.ErrClosed}
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		n := l.host.net
		n.mu.Lock()
		if n.listeners[l.addr] == l {
			delete(n.listeners, l.addr)
		}
		n.mu.Unlock()
		close(l.closed)
		for {
			select {
			case c := <-l.pending:
				c.Close()
			default:
				return
			}
		}
	})
	return nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// nextPort returns an ephemeral port. The caller holds n.mu.
func (n *Network) nextPort() uint16 {
	n.lastPort = max(n.lastPort+1, firstPort)
	return n.lastPort
}

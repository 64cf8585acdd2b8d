package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"warren/cluster/await"
	"warren/cluster/identity"
	"warren/cluster/port"
)

// gossipTransport is memberlist's transport: UDP packets and TCP streams on the cluster port.
type gossipTransport struct {
	port      *port.Port
	packets   net.PacketConn
	inPackets chan *memberlist.Packet
	inStreams chan net.Conn
	closed    chan struct{}
	once      sync.Once
	work      sync.WaitGroup
}

func newGossipTransport(m *port.Port) *gossipTransport {
	return &gossipTransport{
		port: m, packets: m.Packets,
		inPackets: make(chan *memberlist.Packet), inStreams: make(chan net.Conn),
		closed: make(chan struct{}),
	}
}

func (w *gossipTransport) receive() {
	buf := make([]byte, udpBytesMax)
	for {
		n, from, err := w.packets.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			await.For(await.Closed(w.closed), 10*time.Millisecond) // the socket remains usable
			continue
		}
		payload, ok := w.openPacket(buf[:n], from)
		if !ok {
			continue
		}
		p := &memberlist.Packet{Buf: payload, From: from, Timestamp: time.Now()}
		select {
		case w.inPackets <- p:
		case <-w.closed:
			return
		}
	}
}

// openPacket returns a copy of a packet's payload. It returns false for a packet that is neither encrypted
// with one of this node's secrets nor from a host that needs none.
func (w *gossipTransport) openPacket(packet []byte, from net.Addr) ([]byte, bool) {
	for _, key := range w.port.GossipKeys() {
		if payload, err := unseal(key, packet, nil); err == nil {
			return payload, true
		}
	}
	if !w.port.AcceptsPlainPacket(from) {
		return nil, false
	}
	return bytes.Clone(packet), true
}

// acceptStream passes a connection to memberlist and waits until it is closed.
func (w *gossipTransport) acceptStream(ctx context.Context, c net.Conn, _ port.Hello) {
	s := port.NotifyOnClose(sealStream(c, w.port.GossipKeyOf(c)))
	select {
	case w.inStreams <- s:
	case <-w.closed:
		c.Close()
		return
	case <-ctx.Done():
		c.Close()
		return
	}
	select {
	case <-s.Closed:
	case <-ctx.Done():
		c.Close()
	}
}

func (w *gossipTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	return w.WriteToAddress(b, memberlist.Address{Addr: addr})
}

func (w *gossipTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	to, err := netip.ParseAddrPort(a.Addr)
	if err != nil {
		return time.Time{}, fmt.Errorf("gossip address: %w", err)
	}
	if key := w.port.GossipKeyFor(a.Name); key != nil {
		b = seal(nil, key, b, nil)
	}
	_, err = w.packets.WriteTo(b, net.UDPAddrFromAddrPort(to))
	return time.Now(), err
}

func (w *gossipTransport) PacketCh() <-chan *memberlist.Packet { return w.inPackets }

func (w *gossipTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return w.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

func (w *gossipTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(await.Closed(w.closed), timeout)
	defer cancel()
	target := ""
	if identity.ValidID(a.Name) {
		target = a.Name
	}
	c, _, err := w.port.Dial(ctx, a.Addr, target, port.RoleGossip, func() {})
	if err != nil {
		return nil, err
	}
	return sealStream(c, w.port.GossipKeyOf(c)), nil
}

func (w *gossipTransport) StreamCh() <-chan net.Conn { return w.inStreams }

func (w *gossipTransport) close() {
	w.once.Do(func() {
		close(w.closed)
		w.packets.Close()
	})
	w.work.Wait()
}

package member

import (
	"errors"
	"fmt"
	stdlog "log"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// gossipRun is one instance of memberlist, with its transport and delegates. An instance cannot change its address,
// so a node that gets a new one starts another run on the same sockets.
type gossipRun struct {
	*gossipTransport
	gossip *Gossip
	addr   string // the advertised host:port
	ip     netip.AddrPort
	list   *memberlist.Memberlist
	ended  bool // guarded by Gossip.mu; memberlist's timers can still fire after its shutdown
}

var _ memberlist.NodeAwareTransport = (*gossipRun)(nil)

func (g *Gossip) startRun(addr string, ip netip.AddrPort) error {
	r := &gossipRun{gossipTransport: g.transport, gossip: g, addr: addr, ip: ip}
	c := memberlist.DefaultLANConfig()
	c.Name = g.self.ID
	c.Transport = r
	c.BindPort, c.AdvertisePort = int(ip.Port()), int(ip.Port())
	c.UDPBufferSize -= sealedOverhead
	c.EnableCompression = false
	// Readmit a node that returns at another address.
	c.DeadNodeReclaimTime = 10 * time.Second
	c.TCPTimeout = 3 * time.Second
	c.PushPullInterval = 15 * time.Second
	c.GossipInterval = 250 * time.Millisecond
	c.DNSConfigPath = "" // names are resolved before they get here
	c.Logger = stdlog.New(gossipLog{g.log}, "", 0)
	c.Delegate, c.Events, c.Alive = r, r, g
	list, err := memberlist.Create(c)
	if err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	r.list = list
	g.run.Store(r)
	return nil
}

// Move makes this node gossip from a new address. The other nodes appear to be down until Discovery has reached them
// again.
func (g *Gossip) Move(ip netip.AddrPort) error {
	g.announceSem <- struct{}{}
	defer func() { <-g.announceSem }()
	if g.stopped {
		return net.ErrClosed
	}
	g.run.Load().stop()
	g.mu.Lock()
	for id, m := range g.members {
		m.Alive = false
		g.members[id] = m
	}
	close(g.changed)
	g.changed = make(chan struct{})
	g.mu.Unlock()
	return g.startRun(ip.String(), ip)
}

// stop leaves the gossip, unless the run has ended. Peers accept a new address at once from a node that has left.
func (r *gossipRun) stop() {
	g := r.gossip
	g.mu.Lock()
	hadEnded := r.ended
	r.ended = true
	g.mu.Unlock()
	if hadEnded {
		return
	}
	if err := errors.Join(r.list.Leave(leaveTimeout), r.list.Shutdown()); err != nil {
		g.log.Debug("leave gossip", "err", err)
	}
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (r *gossipRun) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return r.ip.Addr().Unmap().AsSlice(), int(r.ip.Port()), nil
}

// Shutdown implements memberlist.Transport. The sockets stay open for the next run.
func (*gossipRun) Shutdown() error { return nil }

// updateMember runs under memberlist's lock, so it must not block.
func (r *gossipRun) updateMember(n *memberlist.Node, alive bool) {
	g := r.gossip
	m, err := readMeta(n)
	if err != nil || m.ID == g.self.ID {
		return
	}
	m.Alive = alive
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.ended {
		return
	}
	g.members[m.ID] = m
	close(g.changed)
	g.changed = make(chan struct{})
}

func (r *gossipRun) NotifyJoin(n *memberlist.Node) { r.updateMember(n, true) }

func (r *gossipRun) NotifyUpdate(n *memberlist.Node) { r.updateMember(n, true) }

// NotifyLeave implements memberlist.EventDelegate. The node has died or left.
func (r *gossipRun) NotifyLeave(n *memberlist.Node) { r.updateMember(n, false) }

func (r *gossipRun) NodeMeta(int) []byte { return appendMeta(nil, r.gossip.localMemberAt(r.addr)) }

// NotifyMsg implements memberlist.Delegate. User messages are not used.
func (*gossipRun) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate. Broadcasts are not used.
func (*gossipRun) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate. All state is in the node metadata.
func (*gossipRun) LocalState(bool) []byte { return nil }

func (*gossipRun) MergeRemoteState([]byte, bool) {}

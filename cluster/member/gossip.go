// Package member is who belongs to the cluster: gossip, the addresses of the others, how nodes
// find each other, and how they found a cluster or join one. It does not know Raft: it asks
// whoever decides about members.
package member

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	stdlog "log"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"warren/cluster/identity"
	"warren/cluster/port"
)

const (
	metaVersion  = 1
	metaPrepared = 1 << 0 // flag: helps to found a cluster, the outcome is open
	// NameBytesMax is the longest name of a node.
	NameBytesMax = 128
	// leaveTimeout is how long a stopping node waits for its farewell to go out.
	leaveTimeout = 500 * time.Millisecond
	udpBytesMax  = 65536
)

// Member is what gossip says about a node: a hint, never a decision.
type Member struct {
	ID          string
	Name        string // as configured, for people
	Addr        string // where it says it is reached: host:port
	Alive       bool
	ClusterID   string // empty: it belongs to none yet
	Incarnation uint32
	Prepared    bool // it promised to help to found a cluster
	Expect      int  // its BootstrapExpect

	Seen string // ip:port that gossip reaches it at
}

// appendMeta encodes what a node tells about itself: version u8, flags u8,
// expect u8, incarnation u32, cluster id[16], then name and address, each with
// a u8 length. At most 407 bytes; memberlist allows 512.
func appendMeta(dst []byte, m Member) []byte {
	flags := byte(0)
	if m.Prepared {
		flags |= metaPrepared
	}
	dst = append(dst, metaVersion, flags, byte(min(m.Expect, 255)))
	dst = binary.BigEndian.AppendUint32(dst, m.Incarnation)
	dst = identity.AppendID(dst, m.ClusterID)
	name := m.Name[:min(len(m.Name), NameBytesMax)]
	dst = append(append(dst, byte(len(name))), name...)
	addr := m.Addr[:min(len(m.Addr), port.AddrBytesMax)]
	return append(append(dst, byte(len(addr))), addr...)
}

// readMeta decodes a node's meta. Bytes after the known fields are a later
// version's.
func readMeta(n *memberlist.Node) (Member, error) {
	m := Member{ID: n.Name, Seen: net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))}
	b := n.Meta
	if !identity.ValidID(n.Name) || len(b) < 24 || b[0] < metaVersion {
		return m, fmt.Errorf("member %q at %s is not a warren node", n.Name, m.Seen)
	}
	m.Prepared, m.Expect = b[1]&metaPrepared != 0, int(b[2])
	m.Incarnation = binary.BigEndian.Uint32(b[3:])
	m.ClusterID = identity.ReadID(b[7:])
	b = b[7+identity.IDBytes:]
	for _, field := range []*string{&m.Name, &m.Addr} {
		if len(b) == 0 || len(b) < 1+int(b[0]) {
			return m, fmt.Errorf("member %s: malformed meta", n.Name)
		}
		end := 1 + int(b[0])
		*field, b = string(b[1:end]), b[end:]
	}
	if m.Addr == "" {
		m.Addr = m.Seen
	}
	if m.ClusterID != "" && !identity.ValidID(m.ClusterID) {
		return m, fmt.Errorf("member %s: malformed cluster id", n.Name)
	}
	return m, nil
}

// Gossip is memberlist behind the cluster port: it finds nodes and says who
// seems to be alive.
type Gossip struct {
	id        *identity.Identity
	log       *slog.Logger
	self      Member // id, name, addr, expect
	list      *memberlist.Memberlist
	transport *gossipTransport

	// announcing serializes UpdateNode, which is not safe for concurrent use and waits for a timer.
	// Waiting for a mutex would stop the virtual clock of a simulation.
	announcing chan struct{}

	mu      sync.Mutex
	members map[string]Member // without self
	changed chan struct{}     // closed at the next change
}

// StartGossip starts memberlist on a port, for node self, which others reach at advertise.
// The transport encrypts, not memberlist.
func StartGossip(id *identity.Identity, self Member, p *port.Port, advertise netip.AddrPort, log *slog.Logger) (*Gossip, error) {
	transport := newGossipTransport(p, advertise)
	p.Accept[port.RoleGossip] = transport.acceptStream
	transport.work.Go(transport.receive)
	g := &Gossip{
		id: id, log: log, self: self, transport: transport, announcing: make(chan struct{}, 1),
		members: map[string]Member{}, changed: make(chan struct{}),
	}
	c := memberlist.DefaultLANConfig()
	c.Name = self.ID
	c.Transport = transport
	c.BindPort, c.AdvertisePort = int(transport.advertise.Port()), int(transport.advertise.Port())
	c.UDPBufferSize -= sealedOverhead
	c.EnableCompression = false
	// A node that comes back somewhere else is let in again.
	c.DeadNodeReclaimTime = 10 * time.Second
	c.TCPTimeout = 3 * time.Second
	c.PushPullInterval = 15 * time.Second
	c.GossipInterval = 250 * time.Millisecond
	c.DNSConfigPath = "" // names are resolved before they get here
	c.Logger = stdlog.New(gossipLog{log}, "", 0)
	c.Delegate, c.Events, c.Alive = g, g, g
	list, err := memberlist.Create(c)
	if err != nil {
		transport.Shutdown()
		return nil, fmt.Errorf("start gossip: %w", err)
	}
	g.mu.Lock()
	g.list = list
	g.mu.Unlock()
	return g, nil
}

// announce spreads this node's meta after its identity changed.
func (g *Gossip) announce() {
	g.announcing <- struct{}{}
	defer func() { <-g.announcing }()
	if err := g.list.UpdateNode(leaveTimeout); err != nil {
		g.log.Debug("announce", "err", err) // the next push/pull carries it
	}
}

// Stop says farewell and ends memberlist.
func (g *Gossip) Stop() {
	if err := g.list.Leave(leaveTimeout); err != nil {
		g.log.Debug("leave gossip", "err", err)
	}
	if err := g.list.Shutdown(); err != nil {
		g.log.Debug("stop gossip", "err", err)
	}
}

// localMember is this node as a member.
func (g *Gossip) localMember() Member {
	f := g.id.Get()
	m := g.self
	m.Alive, m.ClusterID, m.Incarnation, m.Prepared = true, f.ClusterID, f.Incarnation, f.Prepared != nil
	return m
}

// Members is everyone, this node included, in order of id, and a mailbox that is
// closed when the view changes.
func (g *Gossip) Members() ([]Member, <-chan struct{}) {
	g.mu.Lock()
	all := slices.Collect(maps.Values(g.members))
	changed := g.changed
	g.mu.Unlock()
	all = append(all, g.localMember())
	slices.SortFunc(all, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return all, changed
}

// Member is what gossip says about another node.
func (g *Gossip) Member(id string) (Member, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m, ok := g.members[id]
	return m, ok
}

func (g *Gossip) set(n *memberlist.Node, alive bool) {
	m, err := readMeta(n)
	if err != nil || m.ID == g.self.ID {
		return
	}
	m.Alive = alive
	g.mu.Lock()
	g.members[m.ID] = m
	close(g.changed)
	g.changed = make(chan struct{})
	g.mu.Unlock()
}

// The callbacks of memberlist hold its lock: they only note and return.

// NotifyJoin implements memberlist.EventDelegate.
func (g *Gossip) NotifyJoin(n *memberlist.Node) { g.set(n, true) }

// NotifyUpdate implements memberlist.EventDelegate.
func (g *Gossip) NotifyUpdate(n *memberlist.Node) { g.set(n, true) }

// NotifyLeave implements memberlist.EventDelegate: dead, or left.
func (g *Gossip) NotifyLeave(n *memberlist.Node) { g.set(n, false) }

// NotifyAlive implements memberlist.AliveDelegate: it keeps other clusters, and
// those that the survivors of this one cut off, out of this node's view.
func (g *Gossip) NotifyAlive(n *memberlist.Node) error {
	m, err := readMeta(n)
	if err != nil {
		return err
	}
	f := g.id.Get()
	if m.ID == f.ID || m.ClusterID == "" || f.ClusterID == "" {
		return nil
	}
	if m.ClusterID != f.ClusterID {
		return fmt.Errorf("node %s belongs to cluster %s", m.ID, m.ClusterID)
	}
	if m.Incarnation != f.Incarnation {
		return fmt.Errorf("node %s is in incarnation %d", m.ID, m.Incarnation)
	}
	return nil
}

// NodeMeta implements memberlist.Delegate.
func (g *Gossip) NodeMeta(int) []byte { return appendMeta(nil, g.localMember()) }

// NotifyMsg implements memberlist.Delegate; nothing is sent that way.
func (g *Gossip) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate; there are none of ours.
func (g *Gossip) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate; meta says it all.
func (g *Gossip) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (g *Gossip) MergeRemoteState([]byte, bool) {}

// gossipLog gives memberlist's lines to slog. What it warns of is mostly
// another node being away, which others here notice and say better.
type gossipLog struct{ log *slog.Logger }

// Write implements io.Writer for one line.
func (w gossipLog) Write(line []byte) (int, error) {
	level := slog.LevelDebug
	if bytes.Contains(line, []byte("[ERR]")) && !bytes.Contains(line, []byte(net.ErrClosed.Error())) { // the port closes at shutdown
		level = slog.LevelInfo
	}
	w.log.Log(context.Background(), level, "gossip", "line", string(bytes.TrimSpace(line)))
	return len(line), nil
}

var _ memberlist.NodeAwareTransport = (*gossipTransport)(nil)

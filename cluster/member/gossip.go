package member

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"warren/cluster/identity"
	"warren/cluster/port"
)

const (
	metaVersion     = 1
	metaPrepared    = 1 << 0 // flag: the node has prepared a bootstrap attempt whose outcome is unknown
	metaHoldsLevel  = 1 << 1 // flag: see Member.HoldsLevel
	versionBytesMax = 39
	// NameBytesMax is the maximum length of a node's name.
	NameBytesMax = 128
	// ZoneBytesMax is the maximum length of a zone's name, as of a Kubernetes label.
	ZoneBytesMax = 63
	// leaveTimeout is how long a stopping node waits for its leave message to be sent.
	leaveTimeout = 500 * time.Millisecond
	udpBytesMax  = 65536
)

// Member is gossip's view of a node. It is a hint, and never authoritative.
type Member struct {
	ID          string
	Name        string // as configured, for display
	Addr        string // advertised host:port
	Alive       bool
	ClusterID   string // empty: it belongs to none yet
	Incarnation uint32
	Prepared    bool // it has prepared a bootstrap attempt
	Expect      int  // its BootstrapExpect
	// Level is the highest feature level that its build supports. It is 0 for a build that is too old to send
	// it, which must still be seen in order to be refused.
	Level      int
	Zone       string
	Version    string
	HoldsLevel bool // its configuration holds the cluster's feature level

	Seen string // the ip:port that gossip uses for it
}

// appendMeta encodes a node's gossip metadata: version u8, flags u8, expect u8, incarnation u32, cluster
// id[16], name and address, level u8, zone, and the build's version. Each text has a u8 length. At most 512 bytes,
// which is memberlist's limit.
func appendMeta(dst []byte, m Member) []byte {
	flags := byte(0)
	if m.Prepared {
		flags |= metaPrepared
	}
	if m.HoldsLevel {
		flags |= metaHoldsLevel
	}
	dst = append(dst, metaVersion, flags, byte(min(m.Expect, 255)))
	dst = binary.BigEndian.AppendUint32(dst, m.Incarnation)
	dst = identity.AppendID(dst, m.ClusterID)
	dst = appendText(appendText(dst, m.Name, NameBytesMax), m.Addr, port.AddrBytesMax)
	dst = appendText(append(dst, byte(m.Level)), m.Zone, ZoneBytesMax)
	return appendText(dst, m.Version, versionBytesMax)
}

func appendText(dst []byte, text string, bytesMax int) []byte {
	text = text[:min(len(text), bytesMax)]
	return append(append(dst, byte(len(text))), text...)
}

// readMeta decodes a node's metadata. It ignores trailing bytes, which later versions may add.
func readMeta(n *memberlist.Node) (Member, error) {
	m := Member{ID: n.Name, Seen: net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))}
	b := n.Meta
	if !identity.ValidID(n.Name) || len(b) < 24 || b[0] < metaVersion {
		return m, fmt.Errorf("member %q at %s is not a warren node", n.Name, m.Seen)
	}
	m.Prepared, m.Expect = b[1]&metaPrepared != 0, int(b[2])
	m.HoldsLevel = b[1]&metaHoldsLevel != 0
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
	if len(b) >= 2 && len(b) >= 2+int(b[1]) {
		m.Level, m.Zone = int(b[0]), string(b[2:2+int(b[1])])
		b = b[2+len(m.Zone):]
		if len(b) > 0 && len(b) > int(b[0]) {
			m.Version = string(b[1 : 1+int(b[0])])
		}
	}
	if m.Addr == "" {
		m.Addr = m.Seen
	}
	if m.ClusterID != "" && !identity.ValidID(m.ClusterID) {
		return m, fmt.Errorf("member %s: malformed cluster id", n.Name)
	}
	return m, nil
}

// Gossip runs memberlist on the cluster port. It discovers nodes and reports which appear to be alive.
type Gossip struct {
	id        *identity.Identity
	log       *slog.Logger
	self      Member // the fields that never change, and the first Addr
	run       atomic.Pointer[gossipRun]
	transport *gossipTransport

	// announceSem is a semaphore that serializes UpdateNode, which is not safe for concurrent use and waits
	// for a timer. It is not a mutex, because a goroutine that waits for a mutex stops the virtual clock of a
	// simulation.
	announceSem chan struct{}
	stopped     bool // guarded by announceSem, which also orders Move and Stop

	mu      sync.Mutex
	members map[string]Member // without self
	changed chan struct{}     // closed at the next change
}

// StartGossip starts memberlist on p for node self, which other nodes reach at advertise. Encryption is done
// by the transport, not by memberlist.
func StartGossip(id *identity.Identity, self Member, p *port.Port, advertise netip.AddrPort, log *slog.Logger) (*Gossip, error) {
	transport := newGossipTransport(p)
	p.Accept[port.RoleGossip] = transport.acceptStream
	transport.work.Go(transport.receive)
	g := &Gossip{
		id: id, log: log, self: self, transport: transport, announceSem: make(chan struct{}, 1),
		members: map[string]Member{}, changed: make(chan struct{}),
	}
	if err := g.startRun(self.Addr, advertise); err != nil {
		transport.close()
		return nil, err
	}
	return g, nil
}

// announce gossips this node's metadata after its identity has changed, and waits for it to be sent.
func (g *Gossip) announce() {
	if err := g.updateNode(leaveTimeout); err != nil {
		g.log.Debug("announce", "err", err) // the next push/pull exchange sends the metadata anyway
	}
}

// announceSoon is like announce, but does not wait for the rounds of gossip that send the metadata. A
// bootstrap needs no wait, because its participants learn each step from calls.
func (g *Gossip) announceSoon() { _ = g.updateNode(time.Nanosecond) } // 0 would wait without a limit

func (g *Gossip) updateNode(wait time.Duration) error {
	g.announceSem <- struct{}{}
	defer func() { <-g.announceSem }()
	return g.run.Load().list.UpdateNode(wait)
}

// Stop announces that this node is leaving, and shuts memberlist down.
func (g *Gossip) Stop() {
	g.announceSem <- struct{}{}
	defer func() { <-g.announceSem }()
	g.stopped = true
	g.run.Load().stop()
	g.transport.close()
}

func (g *Gossip) localMember() Member { return g.localMemberAt(g.run.Load().addr) }

func (g *Gossip) localMemberAt(addr string) Member {
	f := g.id.Get()
	m := g.self
	m.Addr = addr
	m.Alive, m.ClusterID, m.Incarnation, m.Prepared = true, f.ClusterID, f.Incarnation, f.Prepared != nil
	return m
}

// Members returns all nodes, including this one, sorted by id, and a channel that is closed when the view
// changes.
func (g *Gossip) Members() ([]Member, <-chan struct{}) {
	g.mu.Lock()
	members := slices.Collect(maps.Values(g.members))
	changed := g.changed
	g.mu.Unlock()
	members = append(members, g.localMember())
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return members, changed
}

// Member returns gossip's view of another node.
func (g *Gossip) Member(id string) (Member, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m, ok := g.members[id]
	return m, ok
}

// memberlist holds its lock during these callbacks, so they must not block.

// NotifyAlive implements memberlist.AliveDelegate. It rejects nodes of other clusters, and nodes that a
// recovery of this cluster has excluded.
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

// gossipLog forwards memberlist's log to slog at a low level. Most of its warnings are about absent nodes,
// which other components report better.
type gossipLog struct{ log *slog.Logger }

func (w gossipLog) Write(line []byte) (int, error) {
	level := slog.LevelDebug
	has := func(text string) bool { return bytes.Contains(line, []byte(text)) }
	// The port closes at shutdown, and the periodic exchange of state fails for as long as a peer is down.
	if has("[ERR]") && !has(net.ErrClosed.Error()) && !has("Push/Pull with") {
		level = slog.LevelInfo
	}
	w.log.Log(context.Background(), level, "gossip", "line", string(bytes.TrimSpace(line)))
	return len(line), nil
}

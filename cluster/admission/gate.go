// Package admission decides which peers may use the cluster port without a secret, and when a cluster that
// adopts a secret starts to require it. The handshake is in package port.
//
// These checks keep out a host that can merely reach the port, and the other accounts of the node's machine.
// Only a secret keeps out a host that can forge addresses, read traffic or take over the address of a member.
package admission

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"

	"warren/cluster/identity"
	"warren/cluster/member"
	"warren/cluster/port"
)

// hostsMax bounds each table of hosts.
const hostsMax = 1024

// Policy is the part of a node's configuration that controls admission.
type Policy struct {
	// Join is the join list, whose hosts are admitted.
	Join []string
	// AnyHost admits every host, unless the secret is required.
	AnyHost bool
	// Secret is true if the node has a secret. Cookie is true if that secret is the Erlang cookie, which
	// a cluster with secretUnknown did not use.
	Secret, Cookie bool
	// Plain lets a node with a secret also accept peers that have none.
	Plain bool
}

// Gossip lists the nodes that admitted peers have reported through gossip.
type Gossip interface {
	Member(id string) (member.Member, bool)
	Members() ([]member.Member, <-chan struct{})
}

// Gate implements port.Gate. It is safe for concurrent use.
type Gate struct {
	policy       Policy
	id           *identity.Identity
	isForgotten  func(id string) bool
	gossip       atomic.Pointer[Gossip]
	trustedHosts *trustedHosts
	file         *stateFile

	// adoptingSecret is true while the node has a secret that some members of its cluster may not have yet.
	adoptingSecret atomic.Bool

	expelOnce sync.Once
	expelled  chan struct{}

	mu       sync.Mutex
	lastPeer map[netip.Addr]port.Peer // the node of the last handshake with each host
}

// Open reads the gate's state from the node's data directory, and writes nothing. isForgotten reports whether
// a node was removed from the cluster.
func Open(policy Policy, id *identity.Identity, isForgotten func(id string) bool, log *slog.Logger) *Gate {
	file := openFile(id.Dir, log)
	g := &Gate{
		policy: policy, id: id, isForgotten: isForgotten, trustedHosts: newTrustedHosts(policy.Join),
		file: file, expelled: make(chan struct{}), lastPeer: map[netip.Addr]port.Peer{},
	}
	secretOptional, storedSecret := !policy.Secret || policy.Plain, file.get().Secret
	g.adoptingSecret.Store(!secretOptional && id.Get().ClusterID != "" && (storedSecret == secretNone || storedSecret == secretUnknown && policy.Cookie))
	return g
}

// Start records the policy of a node that is about to serve its port. A tool that opens the data directory
// without the node's configuration must not call it: the next start would treat the secret as new.
func (g *Gate) Start() {
	g.file.update(func(s *state) {
		if s.Secret = secretRequired; g.AllowsPlain() {
			s.Secret = secretNone
		}
		s.ensurePass(g.id.Get().ID)
	})
}

func (g *Gate) SetGossip(gossip Gossip) { g.gossip.Store(&gossip) }

// IsAdoptingSecret reports whether the node has a secret, and still admits members without it.
func (g *Gate) IsAdoptingSecret() bool { return g.adoptingSecret.Load() }

// RequireSecret durably ends the transition to a secret. If the node crashes before the change is saved, it
// again admits members without the secret after its restart, until it has connected to all members.
func (g *Gate) RequireSecret() {
	g.adoptingSecret.Store(false)
	g.file.update(func(s *state) { s.Secret = secretRequired })
}

// AllowsPlain implements port.Gate.
func (g *Gate) AllowsPlain() bool { return !g.policy.Secret || g.policy.Plain || g.IsAdoptingSecret() }

// Decide implements port.Gate. It resolves names only for an unknown peer.
func (g *Gate) Decide(ctx context.Context, peer port.Peer) port.Verdict {
	ownCluster := g.id.Get().ClusterID
	sameCluster := ownCluster != "" && peer.ClusterID == ownCluster
	switch {
	case !g.AllowsPlain() || g.IsAdoptingSecret() && !sameCluster:
		return port.RequireSecret
	case g.policy.AnyHost || g.trustedHosts.isAllowed(peer.Host):
		return port.Admit
	case peer.IsOtherAccount: // its host is this node's, and so says nothing
		return g.decideByMembership(peer, sameCluster)
	case peer.Host.IsLoopback():
		return port.Admit
	case g.isKnown(peer.ID) && g.isPeerHost(peer.Host):
		return port.Admit
	case sameCluster && g.isMember(peer.ID) && g.Pass(peer.ID) == nil:
		return port.Admit // the member has not sent its pass yet (see passes.go)
	}
	g.trustedHosts.refresh(ctx)
	if g.trustedHosts.has(peer.Host) {
		return port.Admit
	}
	return g.decideByMembership(peer, sameCluster)
}

// decideByMembership is for a peer whose host does not admit it.
func (g *Gate) decideByMembership(peer port.Peer, sameCluster bool) port.Verdict {
	switch {
	case sameCluster && g.isForgotten(peer.ID):
		return port.Expelled
	case sameCluster:
		return port.Challenge // it may have joined while this node was down
	}
	return port.Refuse
}

// KnowsHost implements port.Gate.
func (g *Gate) KnowsHost(host netip.Addr) bool {
	return g.policy.AnyHost || host.IsLoopback() || g.isPeerHost(host) || g.trustedHosts.has(host)
}

// OnHandshake implements port.Gate. It forgets the hosts of the peer's earlier processes, because those
// addresses may have been reassigned to other machines.
func (g *Gate) OnHandshake(peer port.Peer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.lastPeer, func(_ netip.Addr, old port.Peer) bool {
		return old.ID == peer.ID && old.Incarnation != peer.Incarnation
	})
	if len(g.lastPeer) >= hostsMax {
		clear(g.lastPeer)
	}
	g.lastPeer[peer.Host] = peer
}

// Expel implements port.Gate.
func (g *Gate) Expel() { g.expelOnce.Do(func() { close(g.expelled) }) }

// Expelled returns a channel that is closed when a peer reports that this node was removed from the cluster.
func (g *Gate) Expelled() <-chan struct{} { return g.expelled }

// Allow admits a host for the duration AllowFor.
func (g *Gate) Allow(host netip.Addr) { g.trustedHosts.allow(host) }

func (g *Gate) isMember(id string) bool {
	f := g.id.Get()
	_, inNodeFile := f.Members[id]
	m, alive := g.aliveMember(id)
	return !g.isForgotten(id) && (inNodeFile || alive && m.ClusterID == f.ClusterID)
}

// isKnown reports whether a node is a member or was admitted by a member. A new node therefore needs to be
// admitted by only one member, which need not be the leader.
func (g *Gate) isKnown(id string) bool {
	_, alive := g.aliveMember(id)
	return alive && !g.isForgotten(id) || g.isMember(id)
}

// aliveMember returns a node that is alive according to gossip.
func (g *Gate) aliveMember(id string) (member.Member, bool) {
	gossip := g.gossip.Load()
	if gossip == nil {
		return member.Member{}, false
	}
	m, ok := (*gossip).Member(id)
	return m, ok && m.Alive
}

// isPeerHost reports whether any known node runs on a host. That node need not be the one that is connecting,
// since members relay connections for each other.
func (g *Gate) isPeerHost(host netip.Addr) bool {
	g.mu.Lock()
	last, ok := g.lastPeer[host]
	g.mu.Unlock()
	if ok && g.isKnown(last.ID) {
		return true
	}
	gossip := g.gossip.Load()
	if gossip == nil {
		return false
	}
	members, _ := (*gossip).Members()
	for _, m := range members {
		if seen, err := netip.ParseAddrPort(m.Seen); err == nil && seen.Addr().Unmap() == host && g.isKnown(m.ID) {
			return true
		}
	}
	return false
}

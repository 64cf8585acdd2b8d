// Package membership executes operator changes to the members of a cluster: admitting, removing and replacing
// nodes, adopting a cluster secret, and maintenance mode. It changes the metadata; package groups then
// changes the Raft groups.
package membership

import (
	"log/slog"
	"slices"
	"strings"

	"warren/broker"
	"warren/cluster"
	"warren/cluster/member"
	"warren/fsm/meta"
	"warren/internal/loglimit"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
	"warren/node/settings"
)

// Manager lists, admits and removes the members of the cluster.
type Manager struct {
	Cluster   *cluster.Cluster
	Broker    *broker.Broker
	Replicas  *groups.Replicas
	Placer    *groups.Placer
	Config    func() *settings.Config
	Log       *slog.Logger
	Serving   func() bool // true while the node accepts clients
	Recovered func() bool // false during a disaster recovery

	throttle loglimit.Limiter
}

// List returns the members, sorted by name.
func (m *Manager) List(v *meta.View) (out []api.Member) {
	up := map[string]bool{m.Cluster.ID(): true}
	for _, id := range m.Cluster.Peers() {
		up[id] = true
	}
	via, _, _ := m.Cluster.RelayStats()
	announced := map[string]member.Member{}
	for _, a := range m.Cluster.Members() {
		announced[a.ID] = a
	}
	for _, peer := range v.Nodes() {
		id, alarm := string(peer.ID), m.Broker.Alarm(peer.ID)
		out = append(out, api.Member{ID: id, Name: peer.Name, Address: peer.Addr, Zone: v.Zone(peer.ID), Alive: up[id], Resting: v.InMaintenance(peer.ID),
			Alarm: alarm.Text, MemoryAlarm: alarm.Memory, DiskAlarm: alarm.Disk, Via: via[id], Silent: m.Cluster.UnreachableFor(id).Milliseconds(),
			BlocksQueues: m.Broker.Blocked.HasLastingBlock(peer.ID), Version: announced[id].Version, Level: announced[id].Level, HoldsLevel: announced[id].HoldsLevel})
	}
	slices.SortStableFunc(out, func(a, b api.Member) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// resolve returns the name of the member that an operator's name refers to. Addresses do not count: a repeated
// removal would otherwise find the next node on the same machine.
func (m *Manager) resolve(node string) string { return api.ResolveNodeName(node, m.nodeNames(nil)...) }

// findByName returns the running and the stopped or unreachable nodes whose name or ID is node.
func (m *Manager) findByName(node string) (up, down []mq.NodeID) {
	alive := append(m.Cluster.Peers(), m.Cluster.ID())
	for _, peer := range m.Broker.View().Nodes() {
		switch {
		case peer.Name != node && string(peer.ID) != node:
		case slices.Contains(alive, string(peer.ID)):
			up = append(up, peer.ID)
		default:
			down = append(down, peer.ID)
		}
	}
	return up, down
}

// nodeNames returns the names of the given nodes, or of all nodes if ids is nil.
func (m *Manager) nodeNames(ids []mq.NodeID) (out []string) {
	for _, peer := range m.Broker.View().Nodes() {
		if ids == nil || slices.Contains(ids, peer.ID) {
			out = append(out, peer.Name)
		}
	}
	return out
}

// SharedNames returns the names used by more than one running member. A node cannot join under the name of a
// running member, but a member may be renamed, or return after a new node has joined in its place.
func (m *Manager) SharedNames() (shared []string) {
	for _, name := range m.nodeNames(nil) {
		if up, _ := m.findByName(name); len(up) > 1 && !slices.Contains(shared, name) {
			shared = append(shared, name)
		}
	}
	return shared
}

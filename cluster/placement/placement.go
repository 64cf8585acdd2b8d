// Package placement plans which nodes replicate and lead each group. It is pure: the same nodes and groups
// give the same plan everywhere. It does not depend on Raft, the network or time, and executes nothing.
package placement

import (
	"cmp"
	"slices"
	"strings"

	"warren/internal/sortby"
)

// Node is a member of the cluster.
type Node struct {
	ID    string
	Zone  string // "" if the node has none
	Alive bool
	// Cordoned nodes are alive, but get no leaderships and no new replicas.
	Cordoned bool
	// Leaving is true if the node's replicas must move to other nodes. A leaving node that is down may come
	// back, so it keeps the replicas that no other node can take, and other leaving nodes wait for it.
	Leaving bool
}

func (n Node) isStaying() bool { return !n.Alive || !n.Leaving }

// Group is the current state of a Raft group. Leader is "" if unknown.
type Group struct {
	ID       uint64
	Replicas []string
	Leader   string
	// Streams is true for a stream group, and false for a queue group. Replicas and leaders are balanced
	// separately for the two kinds.
	Streams bool
}

// Kind is the type of a Move.
type Kind uint8

const (
	Replicate Kind = iota // set the group's replicas to Move.Replicas
	Transfer              // transfer the group's leadership to Move.To
)

// Move is one step towards the desired placement.
type Move struct {
	Kind     Kind
	Group    uint64
	Replicas []string
	To       string
	From     string // the node that loses its replica, if any
}

// Plan returns the next moves, the most urgent first. Moves of different groups are independent.
//
// Each group grows or shrinks towards its quota (QuotaOf) by one node. If none can, one replica is moved: off a
// leaving node, out of a zone that holds too many, or, if all nodes are available, from the most to the least
// loaded node. At most one leadership transfer is planned per kind of group, from a node that leads many groups
// to a replica that leads fewer, if that improves the balance.
func Plan(nodes []Node, groups []Group, rf int) []Move {
	p := newPlan(nodes, groups, rf)
	var moves []Move
	for _, resize := range []func(Group) (Move, bool){p.growGroup, p.shrinkGroup} {
		for _, g := range p.groups {
			if m, ok := resize(g); ok {
				moves = append(moves, m)
			}
		}
	}
	for _, moveReplica := range []func() (Move, bool){p.evacuateReplica, p.repairZones, p.balanceReplicas} {
		if len(moves) > 0 {
			break
		}
		if m, ok := moveReplica(); ok {
			moves = append(moves, m)
		}
	}
	for _, streams := range []bool{false, true} {
		if m, ok := p.balanceLeaders(streams); ok {
			moves = append(moves, m)
		}
	}
	return moves
}

// ReplaceableNodes returns the nodes that are down and may be replaced. While any group lacks a live majority,
// only nodes without replicas qualify: that group needs its nodes back, and they should return to their data.
func ReplaceableNodes(nodes []Node, groups []Group) (ids []string) {
	var down []string
	for _, n := range nodes {
		if !n.Alive {
			down = append(down, n.ID)
		}
	}
	lacksMajority := func(g Group) bool { return len(without(g.Replicas, down...)) <= len(g.Replicas)/2 }
	if slices.ContainsFunc(groups, lacksMajority) {
		for _, g := range groups {
			down = without(down, g.Replicas...)
		}
	}
	return down
}

func without(ids []string, excluded ...string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(excluded, id) })
}

// Blockers returns the nodes that a leaving node must wait for. A node that is down and shares a group with
// the leaving node blocks it, since the group cannot lose both replicas. If no eligible node can take one of
// the leaving node's replicas, the down or cordoned nodes that could take it later block it too.
func Blockers(nodes []Node, groups []Group, leavingID string, rf int) (ids []string) {
	p := newPlan(nodes, groups, rf)
	for _, g := range p.groups {
		if !slices.Contains(g.Replicas, leavingID) {
			continue
		}
		for _, n := range nodes {
			if !n.Alive && slices.Contains(g.Replicas, n.ID) {
				ids = append(ids, n.ID)
			}
		}
		if p.bestTarget(g, leavingID) == "" {
			ids = append(ids, without(p.stayingIDs, g.Replicas...)...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

type plan struct {
	quota        Quota
	zones        Zones    // has an entry for every node
	eligibleIDs  []string // live nodes that are neither cordoned nor leaving, sorted
	stayingIDs   []string // all nodes except live leaving ones, sorted
	downIDs      []string
	allEligible  bool    // eligibleIDs contains every node
	allKnown     bool    // false while the nodes of a new cluster register, when the quota may be too small
	leavingNodes []Node  // nodes that are down come first
	groups       []Group // by id
	replicaCount map[loadKey]int
	leaderCount  map[loadKey]int
}

// loadKey identifies a node's load for one kind of group.
type loadKey struct {
	node    string
	streams bool
}

func (g Group) key(node string) loadKey { return loadKey{node, g.Streams} }

func newPlan(nodes []Node, groups []Group, rf int) *plan {
	p := &plan{
		quota: QuotaOf(nodes, rf), zones: ZonesOf(nodes), allKnown: true, groups: slices.Clone(groups),
		replicaCount: map[loadKey]int{}, leaderCount: map[loadKey]int{},
	}
	for _, n := range nodes {
		if n.Alive && !n.Cordoned && !n.Leaving {
			p.eligibleIDs = append(p.eligibleIDs, n.ID)
		}
		if !n.Alive {
			p.downIDs = append(p.downIDs, n.ID)
		}
		if n.Leaving {
			p.leavingNodes = append(p.leavingNodes, n)
		}
		if n.isStaying() {
			p.stayingIDs = append(p.stayingIDs, n.ID)
		}
	}
	slices.Sort(p.eligibleIDs)
	slices.Sort(p.stayingIDs)
	sortby.Func(p.leavingNodes, downFirst)
	p.allEligible = len(p.eligibleIDs) == len(nodes)
	sortby.Func(p.groups, func(a, b Group) int { return cmp.Compare(a.ID, b.ID) })
	for _, g := range p.groups {
		for _, r := range g.Replicas {
			p.replicaCount[g.key(r)]++
			if _, known := p.zones[r]; !known {
				p.allKnown = false
			}
		}
		if g.Leader != "" {
			p.leaderCount[g.key(g.Leader)]++
		}
	}
	return p
}

// downFirst orders nodes that are down before live ones, so that their replicas are moved first. A group that
// has lost a replica cannot give up another, so a live leaving node would otherwise wait forever.
func downFirst(a, b Node) int {
	if a.Alive != b.Alive {
		if b.Alive {
			return -1
		}
		return 1
	}
	return strings.Compare(a.ID, b.ID)
}

// growGroup adds a node to a group that has too few replicas. A group of three grows only if it can reach its
// full size, because four replicas survive no more failures than three, and may not survive a zone.
func (p *plan) growGroup(g Group) (Move, bool) {
	to := p.bestTarget(g, "")
	if len(g.Replicas) >= p.quota.Size || to == "" {
		return Move{}, false
	}
	if len(g.Replicas) >= zonesMin && len(p.zones.Fill(g.Replicas, p.eligibleIDs, p.quota.PerZone)) < p.quota.Size {
		return Move{}, false
	}
	p.replicaCount[g.key(to)]++
	return replaceReplica(g, "", to), true
}

// shrinkGroup removes a node from a group that has too many replicas.
func (p *plan) shrinkGroup(g Group) (Move, bool) {
	staying := len(g.Replicas) - len(without(g.Replicas, p.stayingIDs...))
	if !p.allKnown || len(g.Replicas) <= max(1, p.quota.Size) || staying < p.quota.Size {
		return Move{}, false
	}
	from := p.mostExpendable(g, g.Replicas)
	p.replicaCount[g.key(from)]--
	return replaceReplica(g, from, ""), true
}

// mostExpendable returns the candidate whose replica g can best do without. In order of precedence, that is
// one on a node that is down or leaving, in the fullest zone, not the leader's, and on the most loaded node.
func (p *plan) mostExpendable(g Group, candidates []string) string {
	rank := func(id string) []int {
		isUnavailable := slices.Contains(p.downIDs, id) || !slices.Contains(p.stayingIDs, id)
		return []int{boolRank(isUnavailable), p.zones.Neighbors(id, g.Replicas), boolRank(id != g.Leader), p.replicaCount[g.key(id)]}
	}
	return slices.MaxFunc(candidates, func(a, b string) int { return slices.Compare(rank(a), rank(b)) })
}

func boolRank(b bool) int {
	if b {
		return 1
	}
	return 0
}

// evacuateReplica moves a replica off a leaving node.
func (p *plan) evacuateReplica() (Move, bool) {
	for _, n := range p.leavingNodes {
		for _, g := range p.groups {
			if to := p.bestTarget(g, n.ID); slices.Contains(g.Replicas, n.ID) && to != "" {
				return replaceReplica(g, n.ID, to), true
			}
		}
	}
	return Move{}, false
}

// repairZones moves a replica from a zone that holds too many of its group to a zone that has room.
func (p *plan) repairZones() (Move, bool) {
	for _, g := range p.groups {
		crowded := slices.DeleteFunc(slices.Clone(g.Replicas), func(id string) bool { return p.fitsZone(g, "", id) })
		if !p.allKnown || len(crowded) == 0 {
			continue
		}
		from := p.mostExpendable(g, crowded)
		if to := p.bestTarget(g, from); to != "" && p.fitsZone(g, from, to) {
			return replaceReplica(g, from, to), true
		}
	}
	return Move{}, false
}

// balanceReplicas moves a replica between the two nodes whose replica counts differ most, preferring a group
// that the source does not lead. It does nothing unless all nodes are eligible, so that a brief outage moves
// no replicas.
func (p *plan) balanceReplicas() (Move, bool) {
	var best Move
	bestGap, bestSourceLeads := 1, false
	for _, g := range p.groups {
		for _, from := range g.Replicas {
			to := p.bestTarget(g, from)
			d := p.replicaCount[g.key(from)] - p.replicaCount[g.key(to)]
			if to != "" && p.fitsZone(g, from, to) && (d > bestGap || d == bestGap && bestGap > 1 && bestSourceLeads && g.Leader != from) {
				bestGap, bestSourceLeads, best = d, g.Leader == from, replaceReplica(g, from, to)
			}
		}
	}
	return best, p.allKnown && p.allEligible && best.From != ""
}

// bestTarget returns the least loaded eligible node that has no replica of g, or "". It prefers nodes whose
// zone has room once from has left the group. It may return another, because a replica in the wrong zone is
// better than a missing one.
func (p *plan) bestTarget(g Group, from string) string {
	candidates := without(p.eligibleIDs, g.Replicas...)
	if len(candidates) == 0 {
		return ""
	}
	return slices.MinFunc(candidates, func(a, b string) int {
		return cmp.Or(boolRank(p.fitsZone(g, from, b))-boolRank(p.fitsZone(g, from, a)), p.replicaCount[g.key(a)]-p.replicaCount[g.key(b)])
	})
}

// fitsZone reports whether a replica of g on the node id is within its zone's limit, once from has left g.
func (p *plan) fitsZone(g Group, from, id string) bool {
	return p.zones.Neighbors(id, without(g.Replicas, from)) < max(1, p.quota.PerZone)
}

// replaceReplica returns the move that replaces from with to. Either may be "".
func replaceReplica(g Group, from, to string) Move {
	replicas := without(g.Replicas, from)
	if to != "" {
		replicas = append(replicas, to)
	}
	slices.Sort(replicas)
	return Move{Kind: Replicate, Group: g.ID, Replicas: replicas, From: from}
}

// balanceLeaders returns the transfer that best balances the leaders of one kind.
func (p *plan) balanceLeaders(streams bool) (Move, bool) {
	var best Move
	bestGap := 1 // a transfer helps only if the source leads at least two more groups than the target
	for _, g := range p.groups {
		if g.Streams != streams || !slices.Contains(p.eligibleIDs, g.Leader) {
			continue // the group is of the other kind, or has no eligible leader
		}
		for _, to := range p.eligibleIDs {
			d := p.leaderCount[g.key(g.Leader)] - p.leaderCount[g.key(to)]
			if d > bestGap && slices.Contains(g.Replicas, to) {
				bestGap, best = d, Move{Kind: Transfer, Group: g.ID, To: to}
			}
		}
	}
	return best, best.To != ""
}

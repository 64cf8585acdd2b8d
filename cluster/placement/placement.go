// Package placement plans which nodes replicate and lead each group. It is pure: the same nodes and groups
// give the same plan everywhere. It does not depend on Raft, the network or time, and executes nothing.
package placement

import (
	"cmp"
	"slices"
	"strings"
)

// Node is a member of the cluster.
type Node struct {
	ID    string
	Name  string
	Zone  string // "" if the node has none
	Alive bool
	// Cordoned nodes are alive, but get no leaderships and no new replicas.
	Cordoned bool
	// Unfit nodes get no leaderships, but keep their share of the replicas.
	Unfit bool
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
// Each group grows towards its quota (QuotaOf) by one node. If none can, each group shrinks towards it, and one
// other replica moves off a leaving node. Failing that, one replica moves out of a zone that holds too many or,
// if all nodes are available, from the most to the least loaded node.
//
// At most one leadership transfer is planned per kind of group, from a node that leads many groups
// to a replica that leads fewer, if that improves the balance.
func Plan(nodes []Node, groups []Group, rf int) []Move {
	p := newPlan(nodes, groups, rf)
	moves := p.replicaMoves()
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
	unfitIDs     []string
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
		if n.Unfit {
			p.unfitIDs = append(p.unfitIDs, n.ID)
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
	slices.SortFunc(p.leavingNodes, downFirst)
	p.allEligible = len(p.eligibleIDs) == len(nodes)
	slices.SortFunc(p.groups, func(a, b Group) int { return cmp.Compare(a.ID, b.ID) })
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

// balanceLeaders returns the transfer that best balances the leaders of one kind.
func (p *plan) balanceLeaders(streams bool) (Move, bool) {
	var best Move
	bestGap := 1 // a transfer helps only if the source leads at least two more groups than the target
	for _, g := range p.groups {
		if g.Streams != streams || !slices.Contains(p.eligibleIDs, g.Leader) {
			continue // the group is of the other kind, or has no eligible leader
		}
		for _, to := range without(p.eligibleIDs, p.unfitIDs...) {
			d := p.leaderCount[g.key(g.Leader)] - p.leaderCount[g.key(to)]
			if d > bestGap && slices.Contains(g.Replicas, to) {
				bestGap, best = d, Move{Kind: Transfer, Group: g.ID, To: to}
			}
		}
	}
	return best, best.To != ""
}

// Package placement plans which nodes replicate and lead each group. It is pure: the same nodes and groups
// give the same plan everywhere. It does not depend on Raft, the network or time, and executes nothing.
package placement

import (
	"slices"
	"strings"

	"warren/internal/sortby"
)

// Node is a member of the cluster.
type Node struct {
	ID    string
	Alive bool
	// Cordoned nodes are alive, but get no leaderships and no new replicas.
	Cordoned bool
	// Leaving is true if the node's replicas must move to other nodes. A leaving node that is down may come
	// back, so it keeps the replicas that no other node can take, and other leaving nodes wait for it.
	Leaving bool
}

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

// Spread assigns groups 1..count to the initial members of a cluster in round-robin order of id. Each group
// gets rf replicas, or one per member if there are fewer, sorted by id.
func Spread(members []string, count, rf int) [][]string {
	ids := slices.Sorted(slices.Values(members))
	rf = min(rf, len(ids))
	out := make([][]string, count)
	for g := range out {
		for i := range rf {
			out[g] = append(out[g], ids[(g+i)%len(ids)])
		}
		slices.Sort(out[g])
	}
	return out
}

// InitialReplicas returns up to rf nodes for a new group: those with the fewest replicas of its kind. If too
// few are eligible, cordoned nodes and then nodes that are down fill the group.
func InitialReplicas(nodes []Node, groups []Group, streams bool, rf int) []string {
	p := newPlan(nodes, groups)
	g := Group{Streams: streams}
	for len(g.Replicas) < rf {
		id := p.leastLoaded(g)
		if id == "" {
			break
		}
		g.Replicas = append(g.Replicas, id)
	}
	for _, n := range slices.Backward(sortby.Collect(slices.Values(nodes), downFirst)) {
		if !slices.Contains(g.Replicas, n.ID) && len(g.Replicas) < rf && (!n.Leaving || len(p.eligibleIDs) == 0) {
			g.Replicas = append(g.Replicas, n.ID)
		}
	}
	slices.Sort(g.Replicas)
	return g.Replicas
}

// Plan returns the next moves, the most urgent first.
//
// A group grows to rf replicas one live node at a time. If no group can grow, one replica is moved: off a
// leaving node, or, if all nodes are available, from the most to the least loaded node. At most one
// leadership transfer is planned per kind of group, from a node that leads many groups to a replica that
// leads fewer, if that improves the balance.
func Plan(nodes []Node, groups []Group, rf int) []Move {
	p := newPlan(nodes, groups)
	var moves []Move
	for _, g := range p.groups {
		if m, ok := p.growGroup(g, rf); ok {
			moves = append(moves, m)
		}
	}
	if len(moves) == 0 {
		if m, ok := p.evacuateReplica(); ok {
			moves = append(moves, m)
		} else if m, ok := p.balanceReplicas(); ok {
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

// ReplaceableNodes returns the nodes that are down and may be replaced. A node with replicas qualifies only if no
// other node with replicas is down. Otherwise a group may have lost two replicas, and a failure of several
// nodes at once may be temporary.
func ReplaceableNodes(nodes []Node, groups []Group) (ids []string) {
	replicaCount := newPlan(nodes, groups).replicaCount
	var downWithReplicas []string
	for _, n := range nodes {
		switch {
		case n.Alive:
		case replicaCount[loadKey{n.ID, false}]+replicaCount[loadKey{n.ID, true}] > 0:
			downWithReplicas = append(downWithReplicas, n.ID)
		default:
			ids = append(ids, n.ID)
		}
	}
	if len(downWithReplicas) == 1 {
		ids = append(ids, downWithReplicas[0])
	}
	return ids
}

// Blockers returns the nodes that a leaving node must wait for. A node that is down and shares a group with
// the leaving node blocks it, since the group cannot lose both replicas. If no eligible node can take one of
// the leaving node's replicas, the down or cordoned nodes that could take it later block it too.
func Blockers(nodes []Node, groups []Group, leavingID string) (ids []string) {
	p := newPlan(nodes, groups)
	for _, g := range p.groups {
		if !slices.Contains(g.Replicas, leavingID) {
			continue
		}
		for _, n := range nodes {
			if !n.Alive && slices.Contains(g.Replicas, n.ID) {
				ids = append(ids, n.ID)
			}
		}
		if p.leastLoaded(g) == "" {
			ids = append(ids, p.nonReplicas(g)...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

type plan struct {
	eligibleIDs  []string // live nodes that are neither cordoned nor leaving, sorted
	stayingIDs   []string // all nodes except live leaving ones, sorted
	allEligible  bool     // eligibleIDs contains every node
	leavingNodes []Node   // nodes that are down come first
	groups       []Group  // by id
	replicaCount map[loadKey]int
	leaderCount  map[loadKey]int
}

// loadKey identifies a node's load for one kind of group.
type loadKey struct {
	node    string
	streams bool
}

func (g Group) key(node string) loadKey { return loadKey{node, g.Streams} }

func newPlan(nodes []Node, groups []Group) *plan {
	p := &plan{replicaCount: map[loadKey]int{}, leaderCount: map[loadKey]int{}, groups: slices.Clone(groups)}
	for _, n := range nodes {
		if n.Alive && !n.Cordoned && !n.Leaving {
			p.eligibleIDs = append(p.eligibleIDs, n.ID)
		}
		if n.Leaving {
			p.leavingNodes = append(p.leavingNodes, n)
		}
		if !n.Alive || !n.Leaving {
			p.stayingIDs = append(p.stayingIDs, n.ID)
		}
	}
	slices.Sort(p.eligibleIDs)
	slices.Sort(p.stayingIDs)
	sortby.Func(p.leavingNodes, downFirst)
	p.allEligible = len(p.eligibleIDs) == len(nodes)
	sortby.Func(p.groups, func(a, b Group) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	for _, g := range p.groups {
		for _, r := range g.Replicas {
			p.replicaCount[g.key(r)]++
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

// growGroup adds a node to a group that has too few replicas.
func (p *plan) growGroup(g Group, rf int) (Move, bool) {
	to := p.leastLoaded(g)
	if len(g.Replicas) >= rf || to == "" {
		return Move{}, false
	}
	p.replicaCount[g.key(to)]++
	return replaceReplica(g, "", to), true
}

// evacuateReplica moves a replica off a leaving node. If all staying nodes already have a replica of the group, the
// replica is removed without a replacement.
func (p *plan) evacuateReplica() (Move, bool) {
	for _, n := range p.leavingNodes {
		for _, g := range p.groups {
			to := p.leastLoaded(g)
			if slices.Contains(g.Replicas, n.ID) && (to != "" || n.Alive && len(g.Replicas) > 1 && len(p.nonReplicas(g)) == 0) {
				return replaceReplica(g, n.ID, to), true
			}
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
			to := p.leastLoaded(g)
			d := p.replicaCount[g.key(from)] - p.replicaCount[g.key(to)]
			if to != "" && (d > bestGap || d == bestGap && bestGap > 1 && bestSourceLeads && g.Leader != from) {
				bestGap, bestSourceLeads, best = d, g.Leader == from, replaceReplica(g, from, to)
			}
		}
	}
	return best, p.allEligible && best.From != ""
}

// leastLoaded returns the eligible node with the fewest replicas among those without a replica of g, or "".
func (p *plan) leastLoaded(g Group) (best string) {
	for _, id := range p.eligibleIDs {
		if !slices.Contains(g.Replicas, id) && (best == "" || p.replicaCount[g.key(id)] < p.replicaCount[g.key(best)]) {
			best = id
		}
	}
	return best
}

// nonReplicas returns the staying nodes without a replica of g, including those that cannot take one now.
func (p *plan) nonReplicas(g Group) []string {
	return slices.DeleteFunc(slices.Clone(p.stayingIDs), func(id string) bool { return slices.Contains(g.Replicas, id) })
}

// replaceReplica returns the move that replaces from with to. Either may be "".
func replaceReplica(g Group, from, to string) Move {
	replicas := slices.DeleteFunc(slices.Clone(g.Replicas), func(id string) bool { return id == from })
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

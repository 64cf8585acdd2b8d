// Package placement plans who replicates and who leads which group. It is
// pure: the same members and groups give the same plan everywhere. It knows
// no Raft, no network and no time, and carries nothing out.
package placement

import (
	"slices"
	"strings"
)

// Node is a member of the cluster.
type Node struct {
	ID    string
	Alive bool
	// Resting nodes are alive, and are to lead nothing and to get no new replicas.
	Resting bool
	// Leaves says that the node's replicas are to go to others. One that is not alive keeps those
	// that nobody else can take: it may come back. For the same reason others wait for it.
	Leaves bool
}

// Group is a Raft group as it is now. Leader is "" if none is known.
type Group struct {
	ID       uint64
	Replicas []string
	Leader   string
	// Streams is the group's kind. The replicas and leaders of each kind are spread among themselves.
	Streams bool
}

// Kind says what a Move changes.
type Kind uint8

// The kinds of moves.
const (
	Replicate Kind = iota // set the group's replicas to Move.Replicas
	Transfer              // hand the group's leadership to Move.To
)

// Move is one step towards the wanted placement.
type Move struct {
	Kind     Kind
	Group    uint64
	Replicas []string
	To       string
	From     string // the node that loses its replica, if one does
}

// Spread lays groups 1..count out over the founders of a cluster, rf replicas
// each (or as many as there are founders), by turns. Both are sorted by id.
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

// First are the rf nodes, or as many as there are, that a new group is to begin on: those that hold least
// of its kind. If too few can take a replica now, those that rest and then those that are down fill the group.
func First(nodes []Node, groups []Group, streams bool, rf int) []string {
	p := newPlan(nodes, groups)
	g := Group{Streams: streams}
	for len(g.Replicas) < rf {
		id := p.leastLoaded(g)
		if id == "" {
			break
		}
		g.Replicas = append(g.Replicas, id)
	}
	for _, n := range slices.Backward(slices.SortedFunc(slices.Values(nodes), downFirst)) {
		if !slices.Contains(g.Replicas, n.ID) && len(g.Replicas) < rf && (!n.Leaves || len(p.ids) == 0) {
			g.Replicas = append(g.Replicas, n.ID)
		}
	}
	slices.Sort(g.Replicas)
	return g.Replicas
}

// Plan returns the next steps, the most urgent first. A group grows to rf
// replicas when there are nodes for it, by one node at a time, and only onto
// nodes that are alive. When none has to grow, one replica is moved: off a node
// that leaves, or, if all nodes are there, from the one that holds most to the one
// that holds least. Leaders are spread evenly over the live replicas: at
// most one transfer is planned for each kind, from the node that leads most to the one of
// that group's replicas that leads least, if that makes the spread more even.
func Plan(nodes []Node, groups []Group, rf int) []Move {
	p := newPlan(nodes, groups)
	var moves []Move
	for _, g := range p.groups {
		if m, ok := p.grow(g, rf); ok {
			moves = append(moves, m)
		}
	}
	if len(moves) == 0 {
		if m, ok := p.evacuate(); ok {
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

// Lost are the nodes that are down and can be made up for. Of those that have replicas it has to be the only one: a
// group may have lost two, and whatever took several at once may give them back.
func Lost(nodes []Node, groups []Group) (ids []string) {
	holds := newPlan(nodes, groups).replicaCount
	var holders []string
	for _, n := range nodes {
		switch {
		case n.Alive:
		case holds[loadKey{n.ID, false}]+holds[loadKey{n.ID, true}] > 0:
			holders = append(holders, n.ID)
		default:
			ids = append(ids, n.ID)
		}
	}
	if len(holders) == 1 {
		ids = append(ids, holders[0])
	}
	return ids
}

// Awaited are the nodes that one which leaves has to wait for. Those that are down and have a group with it: the
// group cannot do without both. And those that are down or rest, if nobody else can take one of its replicas.
func Awaited(nodes []Node, groups []Group, leaving string) (ids []string) {
	p := newPlan(nodes, groups)
	for _, g := range p.groups {
		if !slices.Contains(g.Replicas, leaving) {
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
	ids          []string // of live nodes that neither rest nor leave, sorted
	staying      []string // allEligible but the live ones that leave, sorted
	allEligible  bool     // these are all nodes
	leaving      []Node   // those that are down first
	groups       []Group  // by id
	replicaCount map[loadKey]int
	leaderCount  map[loadKey]int
}

// loadKey names a node's part of the groups of one kind.
type loadKey struct {
	node    string
	streams bool
}

func (g Group) key(node string) loadKey { return loadKey{node, g.Streams} }

func newPlan(nodes []Node, groups []Group) *plan {
	p := &plan{replicaCount: map[loadKey]int{}, leaderCount: map[loadKey]int{}, groups: slices.Clone(groups)}
	for _, n := range nodes {
		if n.Alive && !n.Resting && !n.Leaves {
			p.ids = append(p.ids, n.ID)
		}
		if n.Leaves {
			p.leaving = append(p.leaving, n)
		}
		if !n.Alive || !n.Leaves {
			p.staying = append(p.staying, n.ID)
		}
	}
	slices.Sort(p.ids)
	slices.Sort(p.staying)
	slices.SortFunc(p.leaving, downFirst)
	p.allEligible = len(p.ids) == len(nodes)
	slices.SortFunc(p.groups, func(a, b Group) int {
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

// downFirst has lost nodes relieved before those that still run. A group that has lost a replica cannot do
// without another one, so the others would wait for ever.
func downFirst(a, b Node) int {
	if a.Alive != b.Alive {
		if b.Alive {
			return -1
		}
		return 1
	}
	return strings.Compare(a.ID, b.ID)
}

// grow adds a node to a group that has too few replicas.
func (p *plan) grow(g Group, rf int) (Move, bool) {
	to := p.leastLoaded(g)
	if len(g.Replicas) >= rf || to == "" {
		return Move{}, false
	}
	p.replicaCount[g.key(to)]++
	return replaceReplica(g, "", to), true
}

// evacuate takes a replica off a node that leaves. The group gets another one instead, unless all who stay have it.
func (p *plan) evacuate() (Move, bool) {
	for _, n := range p.leaving {
		for _, g := range p.groups {
			to := p.leastLoaded(g)
			if slices.Contains(g.Replicas, n.ID) && (to != "" || n.Alive && len(g.Replicas) > 1 && len(p.nonReplicas(g)) == 0) {
				return replaceReplica(g, n.ID, to), true
			}
		}
	}
	return Move{}, false
}

// balanceReplicas moves a replica between the two nodes that differ most in how many they hold, if all are
// there: who is away for a moment is no reason to move anything. A group that the one does
// not lead comes first.
func (p *plan) balanceReplicas() (Move, bool) {
	var best Move
	gap, leads := 1, false
	for _, g := range p.groups {
		for _, from := range g.Replicas {
			to := p.leastLoaded(g)
			d := p.replicaCount[g.key(from)] - p.replicaCount[g.key(to)]
			if to != "" && (d > gap || d == gap && gap > 1 && leads && g.Leader != from) {
				gap, leads, best = d, g.Leader == from, replaceReplica(g, from, to)
			}
		}
	}
	return best, p.allEligible && best.From != ""
}

// leastLoaded is the node that holds least of those that could take a replica of a group; "" if there is none.
func (p *plan) leastLoaded(g Group) (best string) {
	for _, id := range p.ids {
		if !slices.Contains(g.Replicas, id) && (best == "" || p.replicaCount[g.key(id)] < p.replicaCount[g.key(best)]) {
			best = id
		}
	}
	return best
}

// nonReplicas are the nodes without a replica of a group that stay, also those that cannot take one now.
func (p *plan) nonReplicas(g Group) []string {
	return slices.DeleteFunc(slices.Clone(p.staying), func(id string) bool { return slices.Contains(g.Replicas, id) })
}

// replaceReplica has a group be replicated by one node instead of another. Either may be "".
func replaceReplica(g Group, from, to string) Move {
	replicas := slices.DeleteFunc(slices.Clone(g.Replicas), func(id string) bool { return id == from })
	if to != "" {
		replicas = append(replicas, to)
	}
	slices.Sort(replicas)
	return Move{Kind: Replicate, Group: g.ID, Replicas: replicas, From: from}
}

// balanceLeaders finds the transfer that evens out the leaders of one kind most.
func (p *plan) balanceLeaders(streams bool) (Move, bool) {
	var best Move
	gap := 1 // moving one from a to b helps only if a leads at least two more
	for _, g := range p.groups {
		if g.Streams != streams || !slices.Contains(p.ids, g.Leader) {
			continue // also if the group has no leader that can hand over
		}
		for _, to := range p.ids {
			d := p.leaderCount[g.key(g.Leader)] - p.leaderCount[g.key(to)]
			if d > gap && slices.Contains(g.Replicas, to) {
				gap, best = d, Move{Kind: Transfer, Group: g.ID, To: to}
			}
		}
	}
	return best, best.To != ""
}

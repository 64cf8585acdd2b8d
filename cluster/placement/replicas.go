package placement

import (
	"cmp"
	"slices"
)

// tolerantSize is the size of the smallest group that survives a failure.
const tolerantSize = 3

func (p *plan) replicaMoves() []Move {
	if moves := p.movesOfEach(p.growGroup); len(moves) > 0 {
		return moves
	}
	moves := p.movesOfEach(p.shrinkGroup)
	if m, ok := p.evacuateReplica(moves); ok || len(moves) > 0 {
		return appendIf(moves, m, ok)
	}
	if m, ok := p.repairZones(); ok {
		return []Move{m}
	}
	m, ok := p.balanceReplicas()
	return appendIf(nil, m, ok)
}

func (p *plan) movesOfEach(move func(Group) (Move, bool)) (moves []Move) {
	for _, g := range p.groups {
		m, ok := move(g)
		moves = appendIf(moves, m, ok)
	}
	return moves
}

func appendIf(moves []Move, m Move, ok bool) []Move {
	if ok {
		return append(moves, m)
	}
	return moves
}

// growGroup adds a node to a group that has too few replicas. A group of three grows only if it can reach its
// full size, because four replicas survive no more failures than three, and may not survive a zone.
func (p *plan) growGroup(g Group) (Move, bool) {
	to := p.bestTarget(g, "")
	if len(g.Replicas) >= p.quota.Size || to == "" {
		return Move{}, false
	}
	if len(g.Replicas) >= tolerantSize && len(p.zones.Fill(g.Replicas, p.eligibleIDs, p.quota.PerZone)) < p.quota.Size {
		return Move{}, false
	}
	if len(g.Replicas) >= tolerantSize && len(without(g.Replicas, p.downIDs...)) <= len(g.Replicas)/2 {
		return Move{}, false // it cannot add members, and would only appear to have a majority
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
// one on a leaving node, in the fullest zone, on a node that is down, not the leader's, and on the most loaded
// node.
func (p *plan) mostExpendable(g Group, candidates []string) string {
	rank := func(id string) []int {
		return []int{
			boolRank(slices.ContainsFunc(p.leavingNodes, func(n Node) bool { return n.ID == id })), p.zones.Neighbors(id, g.Replicas),
			boolRank(slices.Contains(p.downIDs, id)), boolRank(id != g.Leader), p.replicaCount[g.key(id)],
		}
	}
	return slices.MaxFunc(candidates, func(a, b string) int { return slices.Compare(rank(a), rank(b)) })
}

func boolRank(b bool) int {
	if b {
		return 1
	}
	return 0
}

// evacuateReplica moves a replica off a leaving node, in a group that has no planned move.
func (p *plan) evacuateReplica(planned []Move) (Move, bool) {
	for _, n := range p.leavingNodes {
		for _, g := range p.groups {
			if !slices.Contains(g.Replicas, n.ID) || slices.ContainsFunc(planned, func(m Move) bool { return m.Group == g.ID }) {
				continue
			}
			if to := p.bestTarget(g, n.ID); to != "" {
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

package placement

import "slices"

// succeeds reports whether n runs under the name of a member that is down. That is how a node appears after it has
// lost its data directory, and with it its ID.
func (n Node) succeeds(other Node) bool { return n.Alive && !other.Alive && n.Name == other.Name }

// Successions returns the moves that give the replicas of nodes that are down to their successors, at most one for
// each group. The moves are independent of each other. There are none while any group lacks a majority; see
// ReplaceableNodes.
func Successions(nodes []Node, groups []Group) (moves []Move) {
	successors := Successors(nodes, groups)
	for _, g := range groups {
		for _, from := range g.Replicas {
			to, ok := successors[from]
			if ok && !slices.Contains(g.Replicas, to) {
				moves = append(moves, replaceReplica(g, from, to))
				break
			}
		}
	}
	return moves
}

// Successors maps each replaceable node to its successor, if it has one that may take replicas.
func Successors(nodes []Node, groups []Group) map[string]string {
	successors := map[string]string{}
	replaceable := ReplaceableNodes(nodes, groups)
	for _, lost := range nodes {
		if !slices.Contains(replaceable, lost.ID) {
			continue
		}
		i := slices.IndexFunc(nodes, func(n Node) bool { return n.succeeds(lost) && !n.Cordoned && !n.Leaving })
		if i >= 0 {
			successors[lost.ID] = nodes[i].ID
		}
	}
	return successors
}

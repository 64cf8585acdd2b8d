package placement

import "slices"

// Predecessors returns the members that are down and have the name of the member id. That is how a node appears after
// it has lost its data directory, and with it its ID. There are none if another running member has the name too,
// because such a name identifies no machine.
func Predecessors(nodes []Node, id string) (ids []string) {
	self := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == id })
	if self < 0 {
		return nil
	}
	for _, n := range nodes {
		if n.ID == id || n.Name != nodes[self].Name {
			continue
		}
		if n.Alive {
			return nil
		}
		ids = append(ids, n.ID)
	}
	return ids
}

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
	for _, n := range nodes {
		if !n.Alive || n.Cordoned || n.Leaving {
			continue
		}
		for _, lost := range Predecessors(nodes, n.ID) {
			if slices.Contains(replaceable, lost) {
				successors[lost] = n.ID
			}
		}
	}
	return successors
}

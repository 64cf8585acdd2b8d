package placement

import (
	"slices"
)

// Spread assigns groups 1..count to the initial members of a cluster in round-robin order of id. Each group
// gets rf replicas, or one per member if there are fewer, sorted by id. The result must never change, because
// the initial members, which may run different builds, each compute it.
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

// Layout is like Spread, but takes the nodes' zones into account.
func Layout(nodes []Node, count, rf int) (layout [][]string) {
	var groups []Group
	for id := range uint64(count) {
		replicas := InitialReplicas(nodes, groups, false, rf)
		layout, groups = append(layout, replicas), append(groups, Group{ID: id + 1, Replicas: replicas})
	}
	return layout
}

// InitialReplicas returns up to rf nodes for a new group: those with the fewest replicas of its kind, as far
// as their zones allow. If too few are eligible, cordoned nodes and then nodes that are down fill the group.
func InitialReplicas(nodes []Node, groups []Group, streams bool, rf int) []string {
	p := newPlan(nodes, groups, rf)
	g, size := Group{Streams: streams}, max(1, p.quota.Size)
	for len(g.Replicas) < size {
		id := p.bestTarget(g, "")
		if id == "" {
			break
		}
		g.Replicas = append(g.Replicas, id)
	}
	for _, n := range slices.Backward(slices.SortedFunc(slices.Values(nodes), downFirst)) {
		if !slices.Contains(g.Replicas, n.ID) && len(g.Replicas) < size && (!n.Leaving || len(p.eligibleIDs) == 0) {
			g.Replicas = append(g.Replicas, n.ID)
		}
	}
	slices.Sort(g.Replicas)
	return g.Replicas
}

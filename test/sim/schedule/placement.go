package schedule

import (
	"slices"

	"warren/test/harness/fault"
)

const (
	placementStream = 7 // selects the random numbers for replicas and zones
	largeCluster    = 5 // the number of nodes that five replicas need
)

// drawPlacement sometimes enlarges side 0, and chooses its replicas and zones.
func (g *generator) drawPlacement(w Workload) {
	c := &g.Clusters[0]
	if c.Nodes == 3 && w != Link && g.chance(0.1) {
		c.Nodes = pick(g, 5, 5, 6)
	}
	switch {
	case c.Nodes >= largeCluster:
		c.Replicas, c.Zones = pick(g, 0, 3), pick(g, "", "", "abc", "abc", "aabbc", "aaabc", "ab", "abcd")
	case g.chance(0.1): // these matter once the cluster grows
		c.Replicas, c.Zones = pick(g, 0, 5), pick(g, "abc", "aabc")
	}
}

// addPlacementFaults inserts changes of the number of replicas, and outages of zones, into the schedule of a
// large cluster.
func (g *generator) addPlacementFaults() {
	c := g.Clusters[0]
	if c.Nodes < largeCluster {
		return
	}
	var faults []*Fault
	for replicas, n := c.Replicas, pick(g, 0, 1, 1, 2, 2); n > 0; n-- {
		replicas = map[int]int{0: 3, 3: 5, 5: 3}[replicas]
		if g.chance(0.6) {
			faults = append(faults, g.faultDuringChange(c))
		}
		faults = append(faults, g.injectStep(fault.Fault{Kind: fault.SetReplicas, Peer: g.rnd.IntN(c.Nodes), Replicas: replicas}, 0.7))
	}
	if c.Zones != "" && g.chance(0.7) {
		faults = slices.Insert(faults, g.rnd.IntN(len(faults)+1), g.injectStep(g.zoneOutage(c), 0.7))
	}
	positions := make([]int, len(faults))
	for i := range positions {
		positions[i] = g.pickFaultPosition()
	}
	slices.Sort(positions)
	for i, f := range faults {
		g.insertAfter(positions[i]+i, f)
	}
}

// faultDuringChange returns a fault that waits until a group changes its members.
func (g *generator) faultDuringChange(c Cluster) *Fault {
	kind := pick(g, fault.Kill, fault.PowerOff, fault.Isolate, fault.Outage, fault.OutageInTurn, fault.ApprovedOutage, fault.PowerOffAll)
	f := fault.Draw(g.rnd, kind, c.Nodes)
	if c.Zones != "" && g.chance(0.3) {
		f = g.zoneOutage(c)
	}
	f.When = fault.DrawTrigger(g.rnd, fault.Reconfiguring)
	return g.injectStep(f, 0)
}

func (g *generator) zoneOutage(c Cluster) fault.Fault {
	return fault.Fault{Kind: fault.Outage, Zone: true, Node: g.rnd.IntN(c.Nodes), Orderly: g.chance(0.2)}
}

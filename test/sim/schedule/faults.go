package schedule

import "warren/test/fault"

// faults draws up to five faults, of one to three kinds. Logs that lag and restarts are drawn more
// often than the rest: other suites cover networks and disks well.
func (g *generator) faults(nodes int) (steps []Step) {
	favoured := []fault.Kind{fault.LagMetadata, fault.LagMetadata, fault.LagGroup, fault.RestartLagging, fault.RestartLagging, fault.Kill, fault.Restart}
	var kinds []fault.Kind
	for range 3 {
		kinds = append(kinds, pick(g, pick(g, favoured...), pick(g, fault.Kinds()...)))
	}
	if nodes == 1 && g.chance(0.7) { // a cluster that has grown has old metadata with other members
		for range pick(g, 2, 2, 3) {
			steps = append(steps, Step{Op: Inject, Fault: fault.Draw(g.rnd, fault.Grow, nodes), Async: g.chance(0.3)})
			nodes++
		}
	}
	for range pick(g, 0, 1, 1, 2, 2, 3, 4, 5) {
		steps = append(steps, Step{Op: Inject, Fault: fault.Draw(g.rnd, pick(g, kinds...), nodes), Async: g.chance(0.7)})
	}
	return steps
}

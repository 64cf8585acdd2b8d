package schedule

import "warren/test/harness/fault"

const (
	volumeStream = 120
	// The seeds that lose a volume are regular, so that a search can select them.
	volumeLossFirst = 7
	volumeLossEvery = 23
)

// addVolumeLoss sometimes inserts a lost volume between two indexes. In half of these schedules, another fault strikes
// while the members change.
func (g *generator) addVolumeLoss(from, to int) {
	nodes := g.Clusters[0].Nodes
	if g.Seed%volumeLossEvery != volumeLossFirst || nodes == 1 || to <= from {
		return
	}
	var steps []Step
	if g.chance(0.5) {
		steps = append(steps, g.triggeredFault(fault.Reconfiguring, nodes)[0])
	}
	steps = append(steps, g.injectStep(fault.Draw(g.rnd, fault.LoseVolume, nodes), 0.9))
	g.insert(from+1+g.rnd.IntN(to-from), steps...)
}

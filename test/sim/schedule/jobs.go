package schedule

import (
	"warren/internal/tuning"
	"warren/test/harness/fault"
	jobops "warren/test/sim/job/ops"
)

// WithJobs returns a schedule for a job system. Its faults lose no data, and mostly strike the queue's leader just after a step.
func WithJobs(seed uint64) *Schedule {
	g := (&generator{Schedule: &Schedule{Seed: seed}}).withStream(0)
	c := Cluster{Nodes: pick(g, 1, 3, 3, 3, 3), Groups: 2}
	if g.chance(0.7) {
		c.Limits = tuning.Draw(g.rnd)
	}
	g.Clusters = []Cluster{c}

	program, steps := jobops.Generate(g.rnd, 0)
	g.Jobs = []jobops.Program{program}
	g.mergeSteps([][]Step{toSteps(steps)})

	for range pick(g, 0, 0, 1, 1, 2, 3) {
		kind := pick(g, fault.Kill, fault.Kill, fault.PowerOff, fault.Isolate, fault.Restart, fault.LagGroup, fault.PowerOffAll, fault.Drain)
		f := g.injectStep(fault.Draw(g.rnd, kind, c.Nodes), 0.5)
		if f.PauseMs = g.rnd.IntN(1 + pick(g, 4, 12, 600)); g.chance(0.8) {
			f.AtLeaderOf = "jobs"
		}
		g.insert(1+g.rnd.IntN(len(g.Steps)), f)
	}
	return g.Schedule
}

package schedule

import (
	"time"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
)

// Handovers returns a schedule in which queues pass messages on to several destinations, while either side is full,
// moves or loses its leader.
func Handovers(seed uint64) *Schedule {
	g := (&generator{Schedule: &Schedule{Seed: seed}}).withStream(0)
	c := Cluster{Nodes: 3, Groups: pick(g, 3, 4)}
	if g.chance(0.5) {
		c.Limits = tuning.Draw(g.rnd)
	}
	g.Clusters = []Cluster{c}
	w, scripts := queueops.Handovers(g.rnd, 4)
	var faults [][]Step
	for range pick(g, 0, 1, 1, 2, 3) {
		faults = append(faults, g.drawHandoverFault(pick(g, scripts...)))
	}
	g.mergeScripts(w, scripts, faults)
	if len(faults) == 0 || g.chance(0.2) { // dead letters become overdue after publishers have had places
		limits := &g.Clusters[0].Limits
		limits.RefusedMax, limits.RefusedWaitMs = pick(g, 1, 3), pick(g, 3000, 4000)
	}
	return g.Schedule
}

// drawHandoverFault returns the steps of a failover, of a group's outage, or of a slow move.
func (g *generator) drawHandoverFault(s queueops.Script) []Step {
	kind := pick(g, fault.LagGroup, fault.LagGroup, fault.LagGroup, fault.LagMetadata, fault.Kill, fault.PowerOff, fault.Isolate,
		pick(g, fault.Restart, fault.Drain, fault.PowerOffAll), pick(g, fault.ResetLinks, fault.HoldLink, fault.Freeze))
	queue := pick(g, s.Queues...)
	step := &Fault{Op: Inject, PauseMs: 500 + g.rnd.IntN(queueops.HandoverMs-2000), Async: true, AtLeaderOf: queue, Program: s.Program}
	step.Fault = fault.Draw(g.rnd, kind, g.Clusters[0].Nodes)
	f := &step.Fault
	f.Lasts = pick(g, 900*time.Millisecond, g.beyondLeaseDuration(), g.beyondLeaseDuration())
	switch kind {
	case fault.LagGroup:
		f.Amount, f.All = f.Lasts, true
	case fault.LagMetadata:
		f.Amount, f.All = pick(g, 300*time.Millisecond, f.Lasts), false
	default:
		if g.chance(0.5) { // while messages are on their way
			f.When = fault.DrawTrigger(g.rnd, fault.Applying)
			f.When.Metadata = false
		}
		return []Step{step}
	}
	return []Step{step, &queueops.Step{Op: queueops.MoveQueue, Queue: queue, Client: s.SetUp[0].Client, PauseMs: g.rnd.IntN(20), Async: true}}
}

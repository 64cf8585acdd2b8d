package schedule

import (
	"slices"
	"time"

	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
)

// keysStream selects the random numbers for order by key.
const keysStream = 11

// addKeyOrder sometimes orders the queues of the random programs and pipelines by key, and sometimes begins the
// schedule with workers that share a keyed queue while its leader fails. Steps must include the first setUpSteps
// steps of the set-up.
func (g *generator) addKeyOrder(w *queueops.Workload, setUpSteps int) {
	if !g.chance(0.25) {
		return
	}
	g.Clusters[0].Limits.LookAheadKeys = pick(g, 0, 0, 0, 1, 3, 8)
	if g.chance(0.7) {
		w.OrderByKey(g.rnd, StepsOf[*queueops.Step](g.Schedule))
		return
	}
	scenario := w.KeyedWorkers(g.rnd)
	g.Clients = w.Clients
	f := fault.Draw(g.rnd, pick(g, fault.Kill, fault.Restart, fault.Drain, fault.PowerOff, fault.Isolate), g.Clusters[0].Nodes)
	if f.Lasts = min(f.Lasts, 2*time.Second); f.Kind == fault.Isolate {
		f.Lasts = g.beyondLeaseDuration()
	}
	step := &Fault{Op: Inject, PauseMs: 400, Async: true, Fault: f, AtLeaderOf: scenario.Queue, Program: scenario.Program}
	g.Steps = slices.Insert(g.Steps, setUpSteps, slices.Concat(toSteps(scenario.Before), []Step{step}, toSteps(scenario.After))...)
}

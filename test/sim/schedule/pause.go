package schedule

import (
	"slices"
	"time"

	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
)

// targetDeliveryControls sometimes pauses and limits the queues of a generated program, and sometimes adds a
// scenario with a fault at the leader of a paused or limited queue.
func (g *generator) targetDeliveryControls() {
	if g.chance(0.15) {
		at := 0
		for _, step := range toSteps(g.queues.DeliveryControls()) {
			at += 1 + g.rnd.IntN(1+(len(g.Steps)-at-1)/2)
			g.insert(at, step)
		}
	}
	if !g.chance(0.12) {
		return
	}
	lasts := g.beyondLeaseDuration()
	kind := pick(g, fault.Kill, fault.Restart, fault.Drain, fault.Isolate, fault.KillAll)
	f := fault.Draw(g.rnd, kind, g.Clusters[0].Nodes)
	if f.Lasts = min(f.Lasts, 2*time.Second); kind == fault.Isolate {
		f.Lasts = lasts
	}
	var scenario queueops.LeaderScenario
	switch n := g.rnd.IntN(3); {
	case n == 0:
		scenario = g.queues.RateLimitedQueue()
	case n == 1 && g.Clusters[0].Nodes > 1:
		scenario, f = g.queues.PausedQueue(false), fault.Fault{Kind: fault.LagMetadata, Lasts: lasts, Amount: lasts}
	default:
		scenario = g.queues.PausedQueue(true)
	}
	g.Clients = g.queues.Clients
	step := &Fault{Op: Inject, PauseMs: 400, Async: true, Fault: f, AtLeaderOf: scenario.Queue, Program: scenario.Program}
	g.insertBetweenActions(slices.Concat(toSteps(scenario.Before), []Step{step}, toSteps(scenario.After)))
}

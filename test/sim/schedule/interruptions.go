package schedule

import (
	"time"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
)

// quietMinMs is a little more than the time after which the model requires an acknowledgement to be stored.
const quietMinMs = 520

// Interruptions returns a schedule in which one fault hits a cluster that has been idle for a moment. In the other
// schedules, the programs' further requests usually finish the work that a node has put off or inherited.
func Interruptions(seed uint64) *Schedule {
	g := (&generator{Schedule: &Schedule{Seed: seed}}).withStream(0)
	c := Cluster{Nodes: 3, Groups: 2}
	if g.chance(0.25) {
		c.Limits = tuning.Draw(g.rnd)
	}
	g.Clusters = []Cluster{c}

	w, scripts := queueops.Interruptions(g.rnd)
	g.mergeScripts(w, scripts, [][]Step{{g.drawInterruption(scripts[0])}})
	return g.Schedule
}

// drawInterruption returns a fault in the quiet period, of all nodes or of the leader of a script's queue.
func (g *generator) drawInterruption(s queueops.Script) *Fault {
	kind := pick(g, fault.Kill, fault.PowerOff, fault.KillAll, fault.PowerOffAll, fault.PowerOffAll, pick(g, fault.Restart, fault.RestartAll, fault.Drain))
	f := fault.Draw(g.rnd, kind, g.Clusters[0].Nodes)
	f.Lasts = min(f.Lasts, 1500*time.Millisecond)

	earliestMs := queueops.QuietFromMs + quietMinMs
	atMs := earliestMs + g.rnd.IntN(pick(g, 50, queueops.QuietUntilMs-earliestMs))
	return &Fault{Op: Inject, PauseMs: atMs, Async: true, Fault: f, AtLeaderOf: s.Queues[0], Program: s.Program}
}

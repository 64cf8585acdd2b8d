package schedule

import (
	"slices"
	"time"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
)

// Promises returns a schedule that tests the promises of the manual: with scripts for an odd seed, and in lockstep
// for an even one.
func Promises(seed uint64) *Schedule {
	g := (&generator{Schedule: &Schedule{Seed: seed}}).withStream(0)
	if seed%2 == 0 {
		g.addLockstep()
	} else {
		g.addScripts()
	}
	return g.Schedule
}

// addLockstep adds programs that take one step at a time. Between some steps, the node without clients restarts.
func (g *generator) addLockstep() {
	faultRounds := []int{4 + g.rnd.IntN(6), 16 + g.rnd.IntN(6)}
	w, scripts := queueops.Lockstep(g.rnd, 16, faultRounds)
	g.Clusters, g.Lockstep = []Cluster{{Nodes: 3, Groups: 3}}, true
	var faults [][]Step
	for _, round := range faultRounds {
		f := fault.Fault{Kind: pick(g, fault.Kill, fault.Restart, fault.Drain), Node: queueops.SpareNode, Lasts: 700 * time.Millisecond}
		faults = append(faults, []Step{&Fault{Op: Inject, PauseMs: round * queueops.RoundMs, Async: true, Fault: f}})
	}
	g.mergeScripts(w, scripts, faults)
}

func (g *generator) mergeScripts(w *queueops.Workload, scripts []queueops.Script, lists [][]Step) {
	var setUp []Step
	for _, s := range scripts {
		setUp, lists = append(setUp, toSteps(s.SetUp)...), append(lists, toSteps(s.Steps))
	}
	g.mergeSteps(lists)
	g.Clients, g.QuietMs, g.Steps = w.Clients, w.QuietMs, slices.Concat(setUp, g.Steps)
}

// addScripts adds several scripts that run at once, while their queues move and at most one fault occurs. The model
// requires most when little else goes wrong.
func (g *generator) addScripts() {
	c := Cluster{Nodes: 3, Groups: 2}
	if g.chance(0.4) {
		c.Limits = tuning.Draw(g.rnd)
	}
	g.Clusters = []Cluster{c}
	w, scripts := queueops.Scripts(g.rnd, 12, pick(g, 0, 0.5, 1))
	var faults [][]Step
	if g.chance(0.7) {
		faults = [][]Step{{g.drawScriptFault(pick(g, scripts...))}}
	}
	g.mergeScripts(w, scripts, faults)
}

// drawScriptFault returns a fault during a script, usually at the leader of one of its queues.
func (g *generator) drawScriptFault(s queueops.Script) *Fault {
	kind := pick(g, fault.Kill, fault.Kill, fault.Restart, fault.PowerOff, fault.PowerOffAll, fault.Isolate, fault.Isolate, fault.Isolate, fault.LagMetadata, fault.LagMetadata, fault.LagGroup)
	f := fault.Draw(g.rnd, kind, g.Clusters[0].Nodes)
	f.Lasts = min(f.Lasts, 1500*time.Millisecond)
	switch kind {
	case fault.Isolate:
		f.Lasts = pick(g, g.beyondLeaseDuration(), 15*time.Second)
	case fault.LagMetadata, fault.LagGroup:
		f.Lasts, f.Amount, f.All = 1500*time.Millisecond, pick(g, 30*time.Millisecond, 300*time.Millisecond), false
	}
	step := &Fault{Op: Inject, PauseMs: 400 + g.rnd.IntN(queueops.ScriptMs/2), Async: true, Fault: f}
	if g.chance(0.7) {
		step.AtLeaderOf, step.Program = pick(g, s.Queues...), s.Program
	}
	g.withStream(machineStream).replaceByMachineFault(step)
	return step
}

package schedule

import (
	"cmp"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	undoops "warren/test/sim/undo/ops"
)

// limitEvery is the interval between the seeds whose first program exceeds a limit.
const limitEvery = 4

// WithUndo returns a schedule in which mistakes are made, undone and erased. Most of its faults follow an undo, a replay
// or a removal closely.
func WithUndo(seed uint64) *Schedule {
	g := (&generator{Schedule: &Schedule{Seed: seed}}).withStream(0)
	c := Cluster{Nodes: pick(g, 1, 3, 3, 3, 3), Groups: 2}
	if g.chance(0.7) {
		c.Limits = tuning.Draw(g.rnd)
	}
	g.Clusters = []Cluster{c}

	var lists [][]Step
	for i := range pick(g, 1, 2) {
		program, steps := undoops.Generate(g.rnd, i)
		if i == 0 && seed%limitEvery == 3 {
			program, steps = undoops.AtLimit(g.rnd, i, int(seed/limitEvery%undoops.LimitScripts))
		}
		g.Undo, lists = append(g.Undo, program), append(lists, toSteps(steps))
	}
	g.mergeSteps(lists)

	for range pick(g, 0, 1, 1, 1, 2) {
		g.addUndoFault()
	}
	return g.Schedule
}

// addUndoFault inserts a fault. None loses data, because the model could then check little.
func (g *generator) addUndoFault() {
	at, step := g.pickUndoStep()
	kind := pick(g, fault.Kill, fault.Kill, fault.PowerOff, fault.PowerOff, fault.Isolate, fault.Restart,
		pick(g, fault.LagMetadata, fault.LagGroup), pick(g, fault.PowerOffAll, fault.KillAll, fault.RestartLagging, fault.Drain), pick(g, fault.Kinds()...))
	if kind == fault.Recover {
		kind = fault.ResetLinks
	}

	f := g.injectStep(fault.Draw(g.rnd, kind, g.Clusters[0].Nodes), 0.5)
	if kind == fault.Isolate {
		f.Fault.Lasts = g.beyondLeaseDuration()
	}
	if g.chance(0.8) {
		f.Program, f.AtLeaderOf = step.Program, cmp.Or(step.Queue, pick(g, undoops.First, undoops.First, cmp.Or(step.ToQueue, undoops.Second)))
	}

	step.Async, f.PauseMs = true, g.rnd.IntN(1+pick(g, 4, 12, 40))
	g.insert(at+1, f)
}

// pickUndoStep returns a step and its index. It prefers undos and replays.
func (g *generator) pickUndoStep() (at int, step *undoops.Step) {
	for attempts := pick(g, 1, 10, 30); step == nil || attempts > 0; attempts-- {
		at = g.rnd.IntN(len(g.Steps))
		step, _ = g.Steps[at].(*undoops.Step)
		if step != nil && (step.Op == undoops.Undo || step.Op == undoops.Replay) {
			break
		}
	}
	return at, step
}

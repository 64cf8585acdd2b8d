package schedule

import (
	"math/rand/v2"
	"slices"
	"time"

	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
)

// changesStream selects the random numbers that WithChanges adds to a queue schedule.
const changesStream = 140

// WithChanges returns the queue schedule of a seed, in which operators also change the queues' declarations at any step.
// Every fifth seed has AMQP 1.0 clients.
func WithChanges(seed uint64) *Schedule {
	base := generate(seed, Queue)
	g := base.withStream(changesStream)
	g.addChanges(base.queues, base.setUpSteps)
	if g.chance(0.6) {
		g.addChangeScenario(base.queues, base.setUpSteps)
	}

	if seed%5 == 0 {
		g.withStream(amqp10Stream).convertToAMQP10()
	}
	return g.Schedule
}

// addChanges inserts changes among the steps of their programs.
func (g *generator) addChanges(w *queueops.Workload, setUpSteps int) {
	// Schedules without faults stay so, because the model checks them more strictly.
	faultsLeft := min(2, len(StepsOf[*Fault](g.Schedule)))

	for _, series := range w.Changes(g.rnd, StepsOf[*queueops.Step](g.Schedule)) {
		at := max(setUpSteps, slices.Index(g.Steps, Step(series.Declaration))+1)
		for i, action := range series.Actions {
			at = g.pickLaterStep(at, g.ProgramOf(series.Declaration), len(series.Actions)-i)
			steps := toSteps(action)
			if action[0].Op.IsCommand() && faultsLeft > 0 && g.chance(0.15) {
				faultsLeft--
				steps = slices.Insert(steps, 0, Step(g.faultDuringCommand(steps[0])))
			}

			g.insert(at, steps...)
			at += len(steps)
		}
	}
}

// pickLaterStep returns the index after one of a program's steps from an index on, and leaves room for more picks.
func (g *generator) pickLaterStep(from int, program Program, picks int) int {
	var candidates []int
	for i := from; i < len(g.Steps); i++ {
		if g.ProgramOf(g.Steps[i]) == program {
			candidates = append(candidates, i+1)
		}
	}
	if len(candidates) == 0 {
		return from
	}

	first := len(g.Steps)
	for range picks {
		first = min(first, pick(g, candidates...))
	}
	return first
}

// faultDuringCommand returns a fault for the step before a command, which begins between the command's log entries.
func (g *generator) faultDuringCommand(command Step) *Fault {
	kind := pick(g, fault.LagMetadata, fault.LagMetadata, fault.LagGroup, fault.Kill, fault.PowerOff, fault.Isolate)
	f := g.injectStep(g.faultBetweenEntries(kind), 0)
	if g.chance(0.6) {
		g.aimAt(f, command)
	}
	return f
}

// addChangeScenario usually begins the schedule with its scenario, because other faults would excuse much of it.
func (g *generator) addChangeScenario(w *queueops.Workload, setUpSteps int) {
	build := []func(*rand.Rand) queueops.ChangeScenario{w.ChangedPriorities, w.ChangedPriorities, w.ChangedSingleActive, w.MadeDurable, w.ChangedLimit}
	s := pick(g, build...)(g.rnd)
	g.Clients = w.Clients

	steps := slices.Concat(toSteps(s.Before), g.changeWithFault(s))
	if g.chance(0.3) {
		g.insert(setUpSteps+g.rnd.IntN(len(g.Steps)-setUpSteps), steps...)
		return
	}
	pauseMs, _ := g.Steps[setUpSteps].Timing()
	*pauseMs += 1500
	g.insert(setUpSteps, steps...)
}

// changeWithFault returns a scenario's change and its later steps, with a fault before, during or after the change.
func (g *generator) changeWithFault(s queueops.ChangeScenario) []Step {
	steps, nodes := append([]Step{&s.Change}, toSteps(s.After)...), g.Clusters[0].Nodes
	kind := pick(g, fault.Kill, fault.Kill, fault.PowerOff, fault.Restart, fault.Drain, fault.KillAll, fault.PowerOffAll)
	timings := 10

	// These changes affect what is stored. Only a crash of all nodes, soon afterwards, shows a mistake in that.
	if s.Change.Durable || s.Change.Args[queueops.MaxPriority] != nil {
		kind, timings = pick(g, kind, fault.KillAll, fault.PowerOffAll), 14
	}
	crash := &Fault{Op: Inject, Async: true, Fault: fault.Draw(g.rnd, kind, nodes), AtLeaderOf: s.Queue, Program: s.Program}
	crash.Fault.Lasts = min(crash.Fault.Lasts, 2*time.Second)

	// A node that misses the change is the leader, or may become it.
	lasts := g.beyondLeaseDuration()
	stale := &Fault{Op: Inject, PauseMs: 400, Async: true, Program: s.Program, AtLeaderOf: pick(g, s.Queue, s.Queue, "")}
	stale.Fault = fault.Fault{Kind: pick(g, fault.LagMetadata, fault.LagMetadata, fault.Isolate), Node: g.rnd.IntN(nodes), Lasts: lasts}
	if stale.Fault.Kind == fault.LagMetadata {
		stale.Fault.Amount = pick(g, lasts, 700*time.Millisecond)
	}

	switch n := g.rnd.IntN(timings); {
	case n >= 10: // no later request makes up for what the change has left unfinished
		crash.PauseMs = pick(g, 0, 20)
		return slices.Insert(steps, 1, Step(crash))
	case n < 1:
		return steps
	case n < 2: // a new leader meets the change
		crash.PauseMs, s.Change.PauseMs = 400, pick(g, 10, 500, 1500)
		return slices.Insert(steps, 0, Step(crash))
	case n < 4: // the crash interrupts the change
		s.Change.Async, crash.PauseMs = true, g.rnd.IntN(1+pick(g, 4, 20, 60))
		return slices.Insert(steps, 1, Step(crash))
	case n < 6 && nodes > 1:
		return slices.Insert(steps, 0, Step(stale))
	case n < 7 && nodes > 1:
		crash.PauseMs = pick(g, 0, 20, 400)
		return slices.Concat([]Step{stale, steps[0], crash}, steps[1:])
	}
	crash.PauseMs = pick(g, 0, 20, 400)
	return slices.Insert(steps, 1+g.rnd.IntN(len(steps)), Step(crash))
}

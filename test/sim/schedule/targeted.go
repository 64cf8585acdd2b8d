package schedule

import (
	"slices"
	"time"

	"warren/test/harness/fault"
	linkops "warren/test/sim/link/ops"
	queueops "warren/test/sim/queue/ops"
	streamops "warren/test/sim/stream/ops"
)

func indexesOf[S Step](g *generator, match func(S) bool) (indexes []int) {
	for i, step := range g.Steps {
		if s, ok := step.(S); ok && match(s) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// insertBefore inserts a fault directly before the step at an index, and moves the step's pause to the fault.
func (g *generator) insertBefore(at int, f *Fault) {
	pauseMs, _ := g.Steps[at].Timing()
	f.PauseMs, *pauseMs = f.PauseMs+*pauseMs, 0
	g.insert(at, f)
}

// targetCommits arms faults of one kind before some steps of a queue operation that takes several commits.
// Each fault begins between two log entries, which a fault at a random time rarely does.
func (g *generator) targetCommits() {
	if !g.chance(0.6) {
		return
	}
	// Each operation is repeated in the list roughly once per commit that it needs, which weights the choice.
	op := pick(g,
		queueops.MoveQueue, queueops.MoveQueue, queueops.MoveQueue, queueops.MoveQueue, queueops.MoveQueue,
		queueops.MoveMessages, queueops.MoveMessages, queueops.Backup, queueops.Restore, queueops.DeleteVHost,
		queueops.DeleteQueue, queueops.Settle, queueops.Commit, queueops.SetPolicy, queueops.Cancel)
	kind := pick(g, fault.LagMetadata, pick(g, fault.LagGroup, fault.LagGroup, fault.Kill, fault.Kill, fault.PowerOff, fault.IsolateOutbound, fault.Isolate, fault.HoldLink))
	remaining := pick(g, 1, 2, 4, 4)
	for i, at := range slices.Backward(indexesOf(g, func(s *queueops.Step) bool { return s.Op == op })) {
		if g.rnd.IntN(i+1) < remaining {
			remaining--
			g.insertBefore(at, g.injectStep(g.faultBetweenEntries(kind), 0))
		}
	}
}

// faultBetweenEntries returns a short fault that begins just before one of the next log entries is applied.
func (g *generator) faultBetweenEntries(kind fault.Kind) fault.Fault {
	f := fault.Draw(g.rnd, kind, g.Clusters[0].Nodes)
	f.When, f.Lasts = fault.DrawTrigger(g.rnd, fault.Applying), min(f.Lasts, 2*time.Second)
	if kind == fault.LagMetadata || kind == fault.LagGroup {
		f.When.Metadata, f.Lasts = kind == fault.LagMetadata, time.Duration(700+g.rnd.IntN(2000))*time.Millisecond
		f.Amount = pick(g, f.Lasts, f.Lasts, f.Lasts, min(f.Amount, f.Lasts))
	}
	if f.When.Metadata { // an operation writes only a few metadata entries
		f.When.Skip = pick(g, 0, 1, 1, 2)
	}
	return f
}

// targetImport usually interrupts a large import of definitions, if there is one.
func (g *generator) targetImport() {
	imports := indexesOf(g, func(s *queueops.Step) bool { return s.Op == queueops.Import })
	if len(imports) == 0 || !g.chance(0.6) {
		return
	}
	kind := pick(g, fault.Restart, fault.Kill, fault.PowerOff, fault.Isolate, fault.ResetLinks)
	f := g.injectStep(fault.Draw(g.rnd, kind, g.Clusters[0].Nodes), 1)
	f.PauseMs = g.rnd.IntN(15)
	g.insert(imports[0]+1, f)
}

// targetLeader sometimes adds a scenario in which a queue's leader is isolated, or applies the metadata late.
func (g *generator) targetLeader() {
	if g.Clusters[0].Nodes == 1 || !g.chance(0.12) {
		return
	}
	lasts := g.beyondLeaseDuration()
	f := fault.Fault{Kind: fault.LagMetadata, Lasts: lasts, Amount: lasts}
	scenario, ok := g.queues.LaggingLeader()
	if !ok || g.chance(0.5) {
		scenario, f = g.queues.IsolatedLeader(), fault.Fault{Kind: fault.Isolate, Lasts: lasts}
		g.Clients = g.queues.Clients
	}
	step := &Fault{Op: Inject, PauseMs: 400, Async: true, Fault: f, AtLeaderOf: scenario.Queue, Program: scenario.Program}
	g.insertBetweenActions(slices.Concat(toSteps(scenario.Before), []Step{step}, toSteps(scenario.After)))
}

// targetTransientQueue sometimes adds a scenario in which the node of a transient queue is drained, restarted
// or both, while the queue's clients redeclare it.
func (g *generator) targetTransientQueue() {
	if g.Clusters[0].Nodes == 1 || !g.chance(0.12) {
		return
	}
	node := g.rnd.IntN(g.Clusters[0].Nodes)
	scenario, ok := g.queues.RedeclaredQueue(node)
	if !ok {
		return
	}
	g.Clients = g.queues.Clients
	drain := &Fault{Op: Inject, Async: true, Fault: fault.Fault{Kind: fault.Drain, Node: node, Lasts: 2 * time.Second}}
	restart := &Fault{Op: Inject, Async: true, Fault: fault.Fault{Kind: fault.Restart, Node: node, Lasts: 300 * time.Millisecond}}
	steps := toSteps(scenario.Before)
	for _, f := range pick(g, []*Fault{drain}, []*Fault{restart}, []*Fault{drain, restart}, []*Fault{drain, restart}) {
		f.PauseMs = pick(g, 50, 400, 1100)
		steps = slices.Concat(steps, []Step{f}, toSteps(slices.Clone(scenario.After)))
	}
	if g.chance(0.3) {
		g.insertBetweenActions(steps)
		return
	}
	// The model requires the queue to survive only if no other fault overlaps, so let the cluster recover first.
	pauseMs, _ := g.Steps[0].Timing()
	*pauseMs += 7000
	g.insert(0, steps...)
}

// targetExpiry sometimes begins the schedule with reads around the end of a TTL. During a fault, the model
// could conclude little from them.
func (g *generator) targetExpiry() {
	if g.chance(0.15) {
		g.insert(0, toSteps(g.queues.ReadsAroundExpiry())...)
		g.Clients = g.queues.Clients
	}
}

// subscriberStream selects the random numbers of targetSubscribers.
const subscriberStream = 58

// targetSubscribers sometimes adds short-lived queues, usually with a fault that keeps their changes from a node.
func (g *generator) targetSubscribers(queues *queueops.Workload) {
	if g.Clusters[0].Nodes == 1 || !g.chance(0.15) {
		return
	}
	before, after := queues.Subscribers(g.rnd)
	g.Clients = queues.Clients
	steps := toSteps(before)
	if g.chance(0.8) {
		kind := pick(g, fault.HoldLink, fault.HoldLink, fault.CutPair, fault.ResetLinks, fault.LagMetadata, fault.Isolate, fault.Kill, fault.Restart)
		f := fault.Draw(g.rnd, kind, g.Clusters[0].Nodes)
		f.Lasts = min(f.Lasts, pick(g, 100*time.Millisecond, 2*time.Second))
		steps = append(steps, &Fault{Op: Inject, Async: true, Fault: f})
		after[0].PauseMs = 1
	}
	g.insertBetweenActions(append(steps, toSteps(after)...))
}

// targetFailover sometimes ends the schedule with a change of leader, after which the queues of a program stay
// idle until their depths are checked.
func (g *generator) targetFailover() {
	if !g.chance(0.2) {
		return
	}
	scenario, pauseMs := g.queues.Failover()
	g.Clients = g.queues.Clients
	kind := pick(g, fault.Kill, fault.Kill, fault.Kill, fault.Restart, fault.Drain, fault.PowerOff, fault.Isolate, fault.KillAll)
	f := fault.Draw(g.rnd, kind, g.Clusters[0].Nodes)
	if f.Lasts = min(f.Lasts, 2*time.Second); kind == fault.Isolate {
		f.Lasts = g.beyondLeaseDuration()
	}
	step := &Fault{Op: Inject, PauseMs: pauseMs, Fault: f, AtLeaderOf: scenario.Queue, Program: scenario.Program}
	g.Steps = slices.Concat(g.Steps, toSteps(scenario.Before), []Step{step})
}

// pipelineStream selects the random numbers of addPipeline.
const pipelineStream = 0x61746f6d6963

// addPipeline sometimes adds a program with atomic transactions, and returns its set-up. Its actions keep their
// order, and come before the last step, which may be the fault of targetFailover. Faults begin between the log
// entries of its commits.
func (g *generator) addPipeline(w *queueops.Workload) []Step {
	if !g.chance(0.15) {
		return nil
	}
	program, setUp, actions := w.Pipeline(g.rnd)
	g.Clients = w.Clients
	if g.Clusters[0].Nodes > 1 {
		setUp[0].PauseMs = 2500 // lets a new cluster settle
	}
	hasFaults, at := len(StepsOf[*Fault](g.Schedule)) > 0, len(g.Steps)-1
	for _, action := range slices.Backward(actions) {
		at = max(0, at-g.rnd.IntN(1+2*len(g.Steps)/len(actions)))
		for at > 0 && g.ProgramOf(g.Steps[at-1]) == (Program{}) {
			at--
		}
		steps := toSteps(action)
		if commit := slices.IndexFunc(action, func(s queueops.Step) bool { return s.Op == queueops.Commit }); commit >= 0 && hasFaults && g.chance(0.25) {
			steps = slices.Insert(steps, commit, Step(g.commitFault(program)))
		}
		g.insert(at, steps...)
	}
	return toSteps(setUp)
}

// commitFault returns a fault for the step before an atomic commit.
func (g *generator) commitFault(program int) *Fault {
	kind := pick(g, fault.Kill, fault.Kill, fault.PowerOff, fault.PowerOffAll)
	if g.Clusters[0].Nodes > 1 {
		kind = pick(g, kind, kind, fault.Isolate, fault.IsolateOutbound, fault.ResetLinks)
	}
	f := g.injectStep(g.faultBetweenEntries(kind), 0)
	f.Fault.When.Metadata, f.Fault.When.Skip = false, g.rnd.IntN(4)
	if g.chance(0.5) {
		f.AtLeaderOf, f.Program = queueops.AtomicSource, program
	}
	return f
}

// insertBetweenActions inserts steps at a random position that does not separate a fault from the step that it targets.
func (g *generator) insertBetweenActions(steps []Step) {
	at := 1 + g.rnd.IntN(len(g.Steps))
	for at < len(g.Steps) && g.ProgramOf(g.Steps[at-1]) == (Program{}) {
		at++
	}
	g.insert(at, steps...)
}

// targetLinks adds faults while published messages cross a link.
func (g *generator) targetLinks() {
	last := len(g.Links) - 1
	for range pick(g, 0, 0, 2, 5) {
		if publishes := indexesOf(g, func(s *linkops.Step) bool { return s.Op == linkops.Publish }); len(publishes) > 0 {
			g.loseConfirms(pick(g, publishes...))
		}
	}
	// Add no fault to a schedule that has none, because the model checks fault-free runs more strictly.
	if p := g.Links[last]; (p.FromStream || p.ToStream) && len(StepsOf[*Fault](g.Schedule)) > 0 {
		isPublish := func(s *linkops.Step) bool { return s.Op == linkops.Publish && s.Program == last }
		if publishes := indexesOf(g, isPublish); len(publishes) > 0 {
			g.insertAfter(pick(g, publishes...), g.linkFault(last))
			g.loseConfirms(pick(g, indexesOf(g, isPublish)...))
		}
	}
	// A migration keeps the URLs that it was started with, so at least one of the original nodes must remain
	// a member.
	g.Steps = slices.DeleteFunc(g.Steps, func(step Step) bool {
		f, ok := step.(*Fault)
		return ok && g.Links[0].Kind == linkops.Migration && f.Side == g.Links[0].From &&
			slices.Contains([]fault.Kind{fault.Shrink, fault.Forget, fault.Recover}, f.Fault.Kind)
	})
}

// loseConfirms blocks one direction between the clusters during the link step at an index, and then resets
// the connections. Usually the messages arrive, and their confirms or acknowledgements are lost.
func (g *generator) loseConfirms(at int) {
	side := g.Steps[at].(*linkops.Step).Side
	hold := fault.Fault{Kind: fault.HoldLink, Lasts: time.Duration(pick(g, 15, 40, 150)) * time.Millisecond}
	g.insertBefore(at, &Fault{Op: Impair, Side: pick(g, 1-side, 1-side, side), Fault: hold, Reset: true, Async: true, PauseMs: 100})
}

// addLatency gives a tenth of the schedules a slow network, and interrupts steady publishers with faults.
// Only a steady publisher on such a network keeps the maximum number of batches and entries in flight.
func (g *generator) addLatency() {
	c := &g.Clusters[0]
	if c.Nodes == 1 || !g.chance(0.1) {
		return
	}
	g.LatencyMs = 4 + g.rnd.IntN(5)
	c.Limits.EntriesInFlight, c.Limits.BatchesInFlight, c.Limits.OutboxBytes = 0, 0, 0
	if len(g.Streams) > 0 { // with small parts, a large message needs more round trips than its client waits for
		c.Limits.PartBytes, c.Limits.PieceBytes, c.Limits.BackupPageBytes = 0, 0, 0
	}
	for range 3 {
		// Drain transfers the leadership, which fails proposals within a term. The other faults end the term.
		kind := pick(g, fault.Drain, fault.Drain, fault.Restart, fault.Kill, fault.PowerOff, fault.PowerOffAll, fault.Isolate, fault.IsolateInbound, fault.ResetLinks)
		f := g.injectStep(fault.Draw(g.rnd, kind, c.Nodes), 1)
		var steps []Step
		if pick(g, g.Workloads()...) == Queue {
			steps = toSteps(g.queues.SteadyPublishes(g.LatencyMs))
			steps = slices.Insert(steps, len(steps)*3/4, Step(f))
		} else {
			f.Async, f.PauseMs = false, g.LatencyMs*(20+g.rnd.IntN(25)) // after the publishers have connected
			steps = append(toSteps(streamops.SteadyPublishes(g.rnd, len(g.Streams), g.LatencyMs)), f)
		}
		g.insertBetweenActions(steps)
	}
}

// fitnessStream selects the random numbers of targetFitness.
const fitnessStream = 77

// targetFitness sometimes slows a node's disk while clients publish, for long enough that it hands over its groups.
func (g *generator) targetFitness(queues *queueops.Workload) {
	nodes := g.Clusters[0].Nodes
	if nodes == 1 || !g.chance(0.05) {
		return
	}
	slowDisk := fault.Fault{Kind: fault.SlowDisk, Node: g.rnd.IntN(nodes), Amount: pick(g, 60*time.Millisecond, 200*time.Millisecond), Lasts: 15 * time.Second}
	steps := toSteps(queues.SteadyPublishes(0))
	for _, step := range steps { // they end at about the time of the handover, so that later steps meet it
		pauseMs, _ := step.Timing()
		*pauseMs = 200 + g.rnd.IntN(150)
	}
	g.insertBetweenActions(slices.Insert(steps, 0, Step(g.injectStep(slowDisk, 1))))
}

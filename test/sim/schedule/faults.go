package schedule

import (
	"cmp"
	"slices"
	"time"

	"warren/test/harness/fault"
	linkops "warren/test/sim/link/ops"
	mqttops "warren/test/sim/mqtt/ops"
	queueops "warren/test/sim/queue/ops"
	streamops "warren/test/sim/stream/ops"
)

// addFaults inserts all faults of the schedule: an optional scenario, then independent faults, and
// finally faults that target particular steps.
func (g *generator) addFaults(p profile) {
	scenario, nodes := g.drawScenario()
	independentCount := pick(g, p.faults...)
	if len(scenario) > 0 {
		independentCount /= 2
	}
	positions := make([]int, len(scenario)+independentCount)
	for i := range positions {
		positions[i] = g.pickFaultPosition()
		if i > 0 && g.chance(0.3) {
			positions[i] = positions[i-1] // the two faults overlap
		}
	}
	slices.Sort(positions)
	faults := scenario
	for _, at := range positions[len(scenario):] {
		faults = append(faults, g.independentFault(g.Steps[at], nodes))
	}
	for i, f := range faults {
		g.insertAfter(positions[i]+i, f)
	}
	if g.queues != nil {
		g.targetCommits()
		g.targetImport()
		g.targetLeader()
	}
	if len(g.Links) > 0 {
		g.targetLinks()
	} else if len(g.MQTT) == 0 {
		g.addLatency()
	}
	if g.queues != nil {
		g.targetTransientQueue()
	}
}

// pickFaultPosition returns the index of a step for a fault to follow. It prefers steps that are sensitive to faults.
func (g *generator) pickFaultPosition() int {
	at := g.rnd.IntN(len(g.Steps))
	for range pick(g, 0, 3, 10) {
		if !isPublishBurst(g.Steps[at]) && !takesSeveralCommits(g.Steps[at]) {
			at = g.rnd.IntN(len(g.Steps))
		}
	}
	return at
}

// isPublishBurst reports whether a step publishes to a stream, a link or a topic.
func isPublishBurst(step Step) bool {
	switch s := step.(type) {
	case *streamops.Step:
		return s.Op == streamops.Publish
	case *linkops.Step:
		return s.Op == linkops.Publish
	case *mqttops.Step:
		return s.Op == mqttops.Publish
	}
	return false
}

func takesSeveralCommits(step Step) bool {
	s, ok := step.(*queueops.Step)
	return ok && (s.Op.IsCommand() || s.Op == queueops.DeleteQueue || s.Op == queueops.Settle)
}

// insertAfter inserts a fault after the step at an index. The fault often begins while that step still runs.
func (g *generator) insertAfter(at int, f *Fault) {
	previous := g.Steps[at]
	_, async := previous.Timing()
	_, isFault := previous.(*Fault)
	switch {
	case isPublishBurst(previous):
		*async, f.PauseMs = true, g.rnd.IntN(1+pick(g, 8, 20, 100))
	case g.chance(0.5):
		*async, f.PauseMs = *async || !isFault, g.rnd.IntN(1+pick(g, 4, 20))
	default:
		f.PauseMs = queueops.DrawPause(g.rnd)
	}
	g.insert(at+1, f)
}

func (g *generator) insert(at int, steps ...Step) { g.Steps = slices.Insert(g.Steps, at, steps...) }

// injectStep returns the step for a fault on side 0. It is asynchronous with the given probability.
func (g *generator) injectStep(f fault.Fault, async float64) *Fault {
	return &Fault{Op: Inject, Fault: f, Async: g.chance(async)}
}

// drawScenario sometimes returns a sequence of faults in which one prepares the state for the next.
// It also returns the size of side 0 after that sequence.
func (g *generator) drawScenario() (steps []*Fault, nodes int) {
	nodes, limits := g.Clusters[0].Nodes, &g.Clusters[0].Limits
	switch {
	case nodes == 1 && g.chance(0.7): // a cluster grown from one node has old log entries with a different membership
		if g.chance(0.4) {
			steps = g.triggeredFault(fault.Reconfiguring, nodes)
			steps[0].Fault.When.Metadata = g.chance(0.6) // the metadata group is reconfigured first
		}
		for range pick(g, 2, 2, 3) {
			steps = append(steps, g.injectStep(fault.Draw(g.rnd, fault.Grow, nodes), 0.3))
			nodes++
		}
		if g.chance(0.3) {
			steps = append(steps, g.injectStep(fault.Draw(g.rnd, pick(g, fault.RestartLagging, fault.RestartAll), nodes), 0.7))
		}
	case nodes == 1:
	case g.chance(0.08):
		change := pick(g, fault.Grow, fault.Grow, fault.Grow, fault.Shrink, fault.Forget)
		steps = append(g.triggeredFault(fault.Reconfiguring, nodes), g.injectStep(fault.Draw(g.rnd, change, nodes), 0.7))
	case g.chance(0.06):
		steps = g.recoveryWithLaggingSurvivor(nodes)
	case limits.QueueSnapshotEntries > 0 && limits.QueueTrailingEntries > 0 && g.chance(0.3): // with these limits, even a short outage makes a replica need a snapshot
		outage := fault.Draw(g.rnd, pick(g, fault.Kill, fault.Restart, fault.OutageInTurn), nodes)
		outage.Lasts = max(outage.Lasts, time.Second)
		steps = append(g.triggeredFault(fault.Installed, nodes), g.injectStep(outage, 1))
	case g.chance(0.06):
		steps = append(g.triggeredFault(fault.Elected, nodes), g.injectStep(fault.Draw(g.rnd, pick(g, fault.Kill, fault.Isolate, fault.KillAll), nodes), 0.7))
	}
	return steps, nodes
}

// triggeredFault returns a fault that waits for an event. It must precede the fault that causes the event.
func (g *generator) triggeredFault(event fault.Event, nodes int) []*Fault {
	kindsByEvent := map[fault.Event][]fault.Kind{
		fault.Reconfiguring: {fault.OutageInTurn, fault.OutageInTurn, fault.ApprovedOutage}, // replicas disagree on the members
		fault.Installed:     {fault.ResetLinks, fault.ResetLinks, fault.PowerOff},           // the replica is about to append after the snapshot
		fault.Elected:       {fault.Outage, fault.Isolate, fault.PowerOff},                  // the leader has committed nothing yet
	}
	kind := pick(g, kindsByEvent[event]...)
	if g.chance(0.2) {
		kind = pick(g, fault.Kinds()...)
	}
	f := fault.Draw(g.rnd, kind, nodes)
	f.When = fault.DrawTrigger(g.rnd, event)
	if event != fault.Reconfiguring && g.chance(0.8) {
		f.Node, f.When.There = 0, true
	}
	return []*Fault{g.injectStep(f, 0)}
}

// recoveryWithLaggingSurvivor returns faults that destroy a majority while a survivor is behind in some
// groups. The recovery step is synchronous, because the models can check little about messages published
// before it ends.
func (g *generator) recoveryWithLaggingSurvivor(nodes int) []*Fault {
	loss := fault.Draw(g.rnd, fault.Recover, nodes)
	survivor := loss.Node + nodes - 1
	lagFault := fault.Fault{Kind: fault.HoldLink, Node: loss.Node + g.rnd.IntN(nodes-1), Peer: survivor, Lasts: 4 * time.Second}
	if nodes > 3 && g.chance(0.5) {
		lagFault = fault.Fault{Kind: fault.Kill, Node: survivor, Lasts: lagFault.Lasts}
	}
	return []*Fault{g.injectStep(lagFault, 1), g.injectStep(loss, 0)}
}

// independentFault returns a fault that suits the workload of the preceding step. nodes is the size of side 0.
func (g *generator) independentFault(previous Step, nodes int) *Fault {
	program := g.ProgramOf(previous)
	w, p := program.Workload, profileOf(program.Workload)
	if w == Link {
		return g.linkFault(program.Index)
	}
	for len(g.kinds[w]) < 3 {
		g.kinds[w] = append(g.kinds[w], pick(g, pick(g, p.preferredFaults...), pick(g, fault.Kinds()...)))
	}
	step := g.injectStep(fault.Draw(g.rnd, pick(g, g.kinds[w]...), nodes), 0.75)
	switch f := &step.Fault; {
	case g.chance(p.triggerProbability):
		event := pick(g, fault.Applying, fault.Applying, fault.Installed, fault.Installed, fault.Elected, fault.Reconfiguring)
		f.When = fault.DrawTrigger(g.rnd, event)
		if event != fault.Applying {
			f.Node, f.When.There = 0, true
		}
	case f.Kind == fault.Isolate && g.chance(p.longIsolationProbability):
		f.Lasts = g.declaredDownDuration()
	case f.Kind == fault.Isolate && g.chance(0.7):
		f.Lasts = max(f.Lasts, g.beyondLeaseDuration())
	case (f.Kind == fault.LagMetadata || f.Kind == fault.LagGroup) && g.chance(0.6): // most steps then see a stale node
		step.Async, f.Lasts = true, time.Duration(2000+g.rnd.IntN(4000))*time.Millisecond
		f.Amount = pick(g, f.Lasts, 700*time.Millisecond, 100*time.Millisecond)
	}
	if s, ok := previous.(*queueops.Step); ok && step.Fault.When.Event == "" && g.chance(0.5) {
		step.Program, step.AtLeaderOf = program.Index, cmp.Or(s.Queue, "q0")
	}
	return step
}

// beyondLeaseDuration returns a duration after which an isolated leader has lost its lease and has a successor.
func (g *generator) beyondLeaseDuration() time.Duration {
	return time.Duration(2500+g.rnd.IntN(2000)) * time.Millisecond
}

// declaredDownDuration returns a duration after which the other nodes have declared an unreachable node down.
func (g *generator) declaredDownDuration() time.Duration {
	return time.Duration(11+g.rnd.IntN(8)) * time.Second
}

// linkFault returns a fault between the clusters, on the host of a link, or on any node of either side.
func (g *generator) linkFault(program int) *Fault {
	step, p := &Fault{Op: Inject, Side: g.rnd.IntN(2), Async: g.chance(0.8)}, profileOf(Link)
	kind := pick(g, fault.Kinds()...)
	switch n := g.rnd.IntN(10); {
	case n < 4:
		return g.betweenClusters(step)
	case n < 7:
		kind, step.Side, step.AtHost, step.Program = pick(g, p.preferredFaults...), g.Links[program].Host, true, program
	}
	step.Fault = fault.Draw(g.rnd, kind, g.Clusters[step.Side].Nodes)
	if g.chance(p.triggerProbability) {
		step.Fault.When = fault.DrawTrigger(g.rnd, fault.Applying)
	}
	if step.AtHost && g.chance(0.25) {
		step.Fault.Lasts = g.declaredDownDuration()
	}
	return step
}

// betweenClusters makes step a fault of the network between the clusters, and returns it.
func (g *generator) betweenClusters(step *Fault) *Fault {
	kind := pick(g, fault.OneWay, fault.OneWay, fault.HoldLink, fault.HoldLink, fault.ResetLinks, fault.SlowLinks, fault.LossyLinks)
	step.Op, step.Reset, step.Fault = Impair, g.chance(0.5), fault.Draw(g.rnd, kind, 1)
	step.Fault.All = g.chance(0.3)
	return step
}

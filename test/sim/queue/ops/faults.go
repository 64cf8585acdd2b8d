package ops

import (
	"time"

	"warren/test/harness/fault"
)

// faults draws the faults of a schedule: sometimes a sequence in which one fault prepares the
// state for the next, and then independent ones.
func (g *generator) faults(s *Schedule) (steps []Step) {
	nodes := s.Nodes
	switch {
	case nodes == 1 && g.chance(0.7): // a cluster that has grown has old metadata with other members
		if g.chance(0.4) {
			steps = g.reaction(fault.Reconfiguring, nodes)
			steps[0].Fault.When.Metadata = g.chance(0.6) // its members change first
		}
		for range pick(g, 2, 2, 3) {
			steps = append(steps, g.inject(fault.Draw(g.rnd, fault.Grow, nodes), 0.3))
			nodes++
		}
		if g.chance(0.3) {
			steps = append(steps, g.inject(fault.Draw(g.rnd, pick(g, fault.RestartLagging, fault.RestartAll), nodes), 0.7))
		}
	case nodes == 1:
	case g.chance(0.08):
		change := pick(g, fault.Grow, fault.Grow, fault.Grow, fault.Shrink, fault.Forget)
		steps = append(g.reaction(fault.Reconfiguring, nodes), g.inject(fault.Draw(g.rnd, change, nodes), 0.7))
	case g.chance(0.06):
		steps = g.unevenRecovery(nodes)
	case sendsSnapshots(s) && g.chance(0.3):
		absence := fault.Draw(g.rnd, pick(g, fault.Kill, fault.Restart, fault.OutageInTurn), nodes)
		absence.Lasts = max(absence.Lasts, time.Second)
		steps = append(g.reaction(fault.Installed, nodes), g.inject(absence, 1))
	case g.chance(0.06):
		steps = append(g.reaction(fault.Elected, nodes), g.inject(fault.Draw(g.rnd, pick(g, fault.Kill, fault.Isolate, fault.KillAll), nodes), 0.7))
	}
	more := pick(g, 0, 0, 1, 1, 2, 2, 3, 4)
	if len(steps) > 0 {
		more /= 2
	}
	return append(steps, g.independentFaults(more, nodes)...)
}

// independentFaults draws faults of one to three kinds. Logs that lag and restarts are drawn more
// often than the rest: other suites cover networks and disks well.
func (g *generator) independentFaults(count, nodes int) (steps []Step) {
	favoured := []fault.Kind{fault.LagMetadata, fault.LagMetadata, fault.LagGroup, fault.RestartLagging, fault.RestartLagging, fault.Kill, fault.Restart}
	var kinds []fault.Kind
	for range 3 {
		kinds = append(kinds, pick(g, pick(g, favoured...), pick(g, fault.Kinds()...)))
	}
	for range count {
		s := g.inject(fault.Draw(g.rnd, pick(g, kinds...), nodes), 0.7)
		if f := &s.Fault; (f.Kind == fault.LagMetadata || f.Kind == fault.LagGroup) && g.chance(0.6) {
			// The lag lasts for most of the programs, which then work with a stale node.
			s.Async, f.Lasts = true, time.Duration(2000+g.rnd.IntN(4000))*time.Millisecond
			f.Amount = pick(g, f.Lasts, 700*time.Millisecond, 100*time.Millisecond)
		}
		steps = append(steps, s)
	}
	return steps
}

// inject returns the step of a fault, which runs beside the next steps with a probability.
func (g *generator) inject(f fault.Fault, async float64) Step {
	return Step{Op: Inject, Fault: f, Async: g.chance(async)}
}

// reaction draws a fault that waits for an event. It comes before the fault that causes the event.
func (g *generator) reaction(event fault.Event, nodes int) []Step {
	likely := map[fault.Event][]fault.Kind{
		fault.Reconfiguring: {fault.OutageInTurn, fault.OutageInTurn, fault.ApprovedOutage}, // replicas disagree on the members
		fault.Installed:     {fault.ResetLinks, fault.ResetLinks, fault.PowerOff},           // the log is about to continue the snapshot
		fault.Elected:       {fault.Outage, fault.Isolate, fault.PowerOff},                  // the leader has committed nothing yet
	}
	kind := pick(g, likely[event]...)
	if g.chance(0.2) {
		kind = pick(g, fault.Kinds()...)
	}
	f := fault.Draw(g.rnd, kind, nodes)
	if f.When = fault.DrawTrigger(g.rnd, event); event != fault.Reconfiguring && g.chance(0.8) {
		f.Node, f.When.There = 0, true
	}
	return []Step{{Op: Inject, Fault: f}}
}

// sendsSnapshots reports whether a short absence makes a replica of a queue group need a snapshot.
func sendsSnapshots(s *Schedule) bool {
	return s.Limits.QueueSnapshotEntries > 0 && s.Limits.QueueTrailingEntries > 0
}

// unevenRecovery loses a majority while a survivor is behind in some groups. The program waits
// for the recovery: the model promises little about earlier messages.
func (g *generator) unevenRecovery(nodes int) []Step {
	loss := fault.Draw(g.rnd, fault.Recover, nodes)
	survivor := loss.Node + nodes - 1
	behind := fault.Fault{Kind: fault.HoldLink, Node: loss.Node + g.rnd.IntN(nodes-1), Peer: survivor, Lasts: 4 * time.Second}
	if nodes > 3 && g.chance(0.5) {
		behind = fault.Fault{Kind: fault.Kill, Node: survivor, Lasts: behind.Lasts}
	}
	return []Step{g.inject(behind, 1), g.inject(loss, 0)}
}

// aim arms faults of one kind just before some steps of one operation that takes several commits.
// Each begins between two entries of a log, which a fault at a random time rarely does.
func (g *generator) aim(steps []Step, nodes int) []Step {
	// The operations, each about as often as it has commits.
	op := pick(g, MoveQueue, MoveQueue, MoveQueue, MoveQueue, MoveQueue, MoveMessages, MoveMessages, Backup, Restore, DeleteVHost, DeleteQueue, Settle, Commit, SetPolicy, Cancel)
	kind := pick(g, fault.LagMetadata, pick(g, fault.LagGroup, fault.LagGroup, fault.Kill, fault.Kill, fault.PowerOff, fault.Mute, fault.Isolate, fault.HoldLink))
	left := pick(g, 1, 2, 4, 4)
	var aimed []Step
	for i, s := range steps {
		if s.Op != op {
			aimed = append(aimed, s)
			continue
		}
		if remaining := count(steps[i:], op); g.rnd.IntN(remaining) < left {
			left--
			aimed = append(aimed, Step{Op: Inject, Fault: g.betweenEntries(kind, nodes), PauseMs: s.PauseMs})
			s.PauseMs = 0
		}
		aimed = append(aimed, s)
	}
	return aimed
}

func count(steps []Step, op Op) (n int) {
	for _, s := range steps {
		if s.Op == op {
			n++
		}
	}
	return n
}

// betweenEntries draws a short fault that begins before one of the next entries.
func (g *generator) betweenEntries(kind fault.Kind, nodes int) fault.Fault {
	f := fault.Draw(g.rnd, kind, nodes)
	f.When, f.Lasts = fault.DrawTrigger(g.rnd, fault.Applying), min(f.Lasts, 2*time.Second)
	if kind == fault.LagMetadata || kind == fault.LagGroup {
		f.When.Metadata, f.Lasts = kind == fault.LagMetadata, time.Duration(700+g.rnd.IntN(2000))*time.Millisecond
		f.Amount = pick(g, f.Lasts, f.Lasts, f.Lasts, min(f.Amount, f.Lasts))
	}
	if f.When.Metadata { // an operation has few entries in that log
		f.When.Skip = pick(g, 0, 1, 1, 2)
	}
	return f
}

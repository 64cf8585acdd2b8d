package schedule

import (
	"math/rand/v2"
	"slices"
	"time"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	standbyops "warren/test/sim/standby/ops"
)

// standbyClockShiftMax keeps delayed and expiring messages due within a run.
const standbyClockShiftMax = 3 * time.Second

// WithStandby returns the schedule of a seed for a primary and its standby. It mixes with no other workload,
// because a change of role concerns all vhosts.
func WithStandby(seed uint64) *Schedule {
	g := &generator{Schedule: &Schedule{Seed: seed}, rnd: rand.New(rand.NewPCG(seed, 0))}
	limits := g.standbyLimits()
	for range 2 {
		g.Clusters = append(g.Clusters, Cluster{Nodes: pick(g, 1, 1, 3), Groups: pick(g, 1, 2, 2, 3), Limits: limits})
	}
	program, steps := standbyops.Generate(g.rnd)
	g.Standby, g.Steps = program, toSteps(steps)
	if restores := g.restores(); len(restores) > 0 { // most of the CPU time is for the side that is restored
		side := restores[0].Side
		g.Clusters[side].Nodes, g.Clusters[1-side].Nodes = pick(g, 1, 3, 3), pick(g, 1, 1, 1, g.Clusters[1-side].Nodes)
	}
	g.targetRoleChanges()
	for range pick(g, 0, 1, 1, 2, 3) {
		g.insert(g.rnd.IntN(len(g.Steps)), g.standbyFault())
	}
	g.withStream(machineStream).addMachineFaults(0, len(g.Steps))
	g.withStream(spreadStream).spreadRestoredGroups()
	g.withStream(alarmStream).addStandbyAlarm()
	g.withStream(changesStream).addStandbyChanges()
	return g.Schedule
}

// The standby schedules that change queues have regular seeds, so that a search can select them.
const standbyChangesFirst, standbyChangesEvery = 9, 10

// addStandbyChanges sometimes changes the priorities of queues after the steps of their clients.
func (g *generator) addStandbyChanges() {
	if g.Seed%standbyChangesEvery != standbyChangesFirst {
		return
	}

	canHavePriorities := func(s *standbyops.Step) bool {
		return s.Queue != "" && !slices.Contains([]string{standbyops.Keyed, standbyops.Stream, standbyops.Session}, s.Queue)
	}
	for _, at := range slices.Backward(indexesOf(g, canHavePriorities)) {
		if g.chance(0.25) {
			s := g.Steps[at].(*standbyops.Step)
			change := &standbyops.Step{Op: standbyops.ChangeQueue, Queue: s.Queue, Count: pick(g, 2, 3, 255), Side: s.Side, Node: g.rnd.IntN(3), Async: true}
			g.insert(at+1, change)
		}
	}
}

// alarmStream selects the random numbers of addStandbyAlarm.
const alarmStream = 111

// addStandbyAlarm sometimes makes a standby catch up without space for two states, while clients run.
func (g *generator) addStandbyAlarm() {
	follows := slices.DeleteFunc(StepsOf[*standbyops.Step](g.Schedule), func(s *standbyops.Step) bool { return s.Op != standbyops.Follow })
	if len(follows) == 0 || len(g.restores()) > 0 || !g.chance(0.15) {
		return
	}
	for i := range g.Clusters {
		g.Clusters[i].Limits.StandbySlackBytes = 1
	}
	step := &standbyops.Step{Op: standbyops.DiskAlarm, Async: true, GapMs: 100 + g.rnd.IntN(1000)}
	g.insert(slices.Index(g.Steps, Step(follows[0]))+1, step)
}

// spreadStream selects the random numbers of spreadRestoredGroups.
const spreadStream = 110

// spreadRestoredGroups sometimes gives the first primary more nodes than replicas. No disk then has all groups, so
// its snapshots can need a repair.
func (g *generator) spreadRestoredGroups() {
	snapshots := slices.DeleteFunc(StepsOf[*standbyops.Step](g.Schedule), func(s *standbyops.Step) bool { return s.Op != standbyops.Snapshot })
	if len(snapshots) != 1 || snapshots[0].Side != 0 || snapshots[0].GapMs < 400 || g.Clusters[0].Nodes == 1 || !g.chance(0.5) {
		return
	}
	c := &g.Clusters[0]
	c.Nodes, c.Groups, c.Replicas = 5, 4, 3
	snapshots[0].DueMs, snapshots[0].GapMs = 0, 150 // while the steady clients run
	for _, s := range g.restores() {
		s.Count = 0
	}
}

func (g *generator) restores() []*standbyops.Step {
	return slices.DeleteFunc(StepsOf[*standbyops.Step](g.Schedule), func(s *standbyops.Step) bool { return s.Op != standbyops.Restore })
}

// standbyLimits returns the limits of both clusters. They are equal, because each continues the other's handovers.
func (g *generator) standbyLimits() (limits tuning.Limits) {
	if g.chance(0.75) {
		limits = tuning.Draw(g.rnd)
	}
	limits.RefusedMax, limits.RefusedWaitMs = 0, 0 // no dead letter is dropped
	if limits.BackupPageBytes > 0 {
		limits.BackupPageBytes += 60 // each piece of the feed is a log entry
	}
	return limits
}

// targetRoleChanges adds a disaster before most promotions, and a fault during some of the operator's commands.
func (g *generator) targetRoleChanges() {
	targets := []standbyops.Op{standbyops.Follow, standbyops.Promote, standbyops.Handover, standbyops.Snapshot, standbyops.Restore}
	for _, s := range StepsOf[*standbyops.Step](g.Schedule) {
		at := slices.Index(g.Steps, Step(s))
		if slices.Contains(targets, s.Op) && g.chance(0.2) {
			s.Async = true
			g.insert(at+1, g.standbyFault())
		}
		if s.Op == standbyops.Snapshot && g.chance(0.25) {
			s.GapMs, g.Clusters[s.Side].Groups = max(s.GapMs, 400), 3
			g.insert(at, g.unevenDisk(s))
		}
		if s.Op == standbyops.Promote && g.chance(0.6) {
			g.insert(at, g.disaster(1-s.Side))
		}
	}
}

// unevenDisk returns a fault that keeps one leader's entries from the last disk of a snapshot.
func (g *generator) unevenDisk(snapshot *standbyops.Step) *Fault {
	f := fault.Fault{Kind: pick(g, fault.HoldLink, fault.CutPair), Node: snapshot.Node + g.rnd.IntN(2), Peer: snapshot.Node + 2, Lasts: 3 * time.Second}
	return &Fault{Op: Inject, Side: snapshot.Side, Async: true, Fault: f}
}

// disaster returns a fault that makes a whole side unreachable for the other.
func (g *generator) disaster(side int) *Fault {
	kind := pick(g, fault.KillAll, fault.PowerOffAll, fault.OneWay)
	step := &Fault{Op: Inject, Side: side, PauseMs: g.rnd.IntN(300), Async: true, Fault: fault.Draw(g.rnd, kind, 1)}
	if kind == fault.OneWay {
		step.Op, step.Fault.All = Impair, true
	}
	return step
}

// standbyFault returns a fault between the clusters, or in one of them. It loses no committed data.
func (g *generator) standbyFault() *Fault {
	step := &Fault{Op: Inject, Side: g.rnd.IntN(2), PauseMs: g.rnd.IntN(1 + pick(g, 20, 200, 1000)), Async: true}
	if g.chance(0.3) {
		return g.betweenClusters(step)
	}
	nodes := g.Clusters[step.Side].Nodes
	kinds := []fault.Kind{fault.Kill, fault.PowerOff, fault.PowerOffAll, fault.Restart, fault.LagGroup, fault.LagMetadata}
	if nodes > 1 {
		kinds = append(kinds, fault.Isolate, fault.Isolate)
	}
	if g.chance(0.4) {
		kinds = slices.DeleteFunc(fault.Kinds(), func(k fault.Kind) bool { return k == fault.Recover })
	}
	if len(g.restores()) > 0 { // a snapshot is of fixed members, and the model compares its time with replication points
		excluded := []fault.Kind{fault.Grow, fault.Shrink, fault.Forget, fault.ClockJump}
		kinds = slices.DeleteFunc(kinds, func(k fault.Kind) bool { return slices.Contains(excluded, k) })
	}
	step.Fault = fault.Draw(g.rnd, pick(g, kinds...), nodes)
	if step.Fault.Kind == fault.ClockJump {
		step.Fault.Amount %= standbyClockShiftMax
	}
	if g.chance(0.4) {
		step.Fault.When = fault.DrawTrigger(g.rnd, fault.Applying)
	}
	return step
}

package schedule

import (
	"slices"
	"time"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	queueops "warren/test/sim/queue/ops"
)

// blocksStream selects the random numbers that Blocks adds to a queue schedule.
const blocksStream = 130

// Blocks returns a schedule in which transient queues are paged out, and short disks or quotas block queues: with
// scripts for an odd seed, and in the seed's queue schedule for an even one.
func Blocks(seed uint64) *Schedule {
	var g *generator
	if seed%2 == 0 {
		g = (&generator{Schedule: Generate(seed, Queue)}).withStream(blocksStream)
		g.addTransientQueues()
		g.addQuotas()
	} else {
		g = (&generator{Schedule: &Schedule{Seed: seed}}).withStream(0)
		g.addBlockScripts()
	}

	// Bodies that stay in memory would also count as used disk space.
	limits := &g.Clusters[0].Limits
	limits.BodyMemoryBytes, limits.ChunkBytes = pick(g, 1, 200, 2000), pick(g, 1, 100, 2000)

	for i := range g.Clients {
		g.Clients[i].HearsBlocks = true
	}
	return g.Schedule
}

// addTransientQueues makes some queues transient, and often drains a node, which then moves its transient queues.
func (g *generator) addTransientQueues() {
	programs := queueops.MakeTransient(g.rnd, g.Clients, StepsOf[*queueops.Step](g.Schedule))
	g.Lossless = slices.DeleteFunc(g.Lossless, func(program int) bool { return slices.Contains(programs, program) })

	if nodes := g.Clusters[0].Nodes; nodes > 1 && g.chance(0.5) {
		at := len(g.Steps) - g.rnd.IntN(len(g.Steps)/2)
		g.insert(at, g.injectStep(fault.Draw(g.rnd, fault.Drain, nodes), 0.7))
	}
}

// addQuotas gives most programs an operator who sets, changes and clears a small quota at any step.
func (g *generator) addQuotas() {
	programs := 0
	for _, c := range g.Clients {
		programs = max(programs, c.VHost+1)
	}

	for program := range programs {
		if !g.chance(0.6) {
			continue
		}

		// Another client's commands would wait behind its blocked requests.
		operator := len(g.Clients)
		g.Clients = append(g.Clients, queueops.Client{Node: g.rnd.IntN(5), VHost: program})

		at := g.rnd.IntN(len(g.Steps) / 2)
		for i := range pick(g, 1, 2, 3, 5) {
			step := &queueops.Step{Op: queueops.SetVHostLimits, Client: operator, MaxBytes: pick(g, 1, 300, 3000, 100_000)}
			if i > 0 && g.chance(0.4) {
				step.Op, step.MaxBytes = queueops.ClearVHostLimits, 0
			}

			// A quota is not enforced at once.
			wait := &queueops.Step{Op: queueops.InspectQueue, Client: operator, Queue: "q0", PauseMs: pick(g, 0, 300, 1200)}
			g.insert(at, step, wait)
			at += 2 + g.rnd.IntN(len(g.Steps)-at-1)
		}
	}
}

// addBlockScripts adds scripts with quotas, short disks or both. Many have no other fault, because the model
// can then tell which queues must not be blocked.
func (g *generator) addBlockScripts() {
	c := Cluster{Nodes: pick(g, 1, 3, 3, 3), Groups: pick(g, 2, 3)}
	if g.chance(0.4) {
		c.Limits = tuning.Draw(g.rnd)
		c.Limits.PartBytes, c.Limits.PieceBytes = 0, 0 // the backlogs would take too long
	}
	if g.chance(0.5) { // a dead letter that waited this long for a full queue would be dropped
		c.Limits.RefusedMax, c.Limits.RefusedWaitMs = 1, 500
	}
	g.Clusters = []Cluster{c}

	hasShortages := g.chance(0.6)
	w, scripts := queueops.Blocks(g.rnd, 4, !hasShortages || g.chance(0.3))

	var faults [][]Step
	if hasShortages {
		for range pick(g, 1, 1, 2) {
			faults = append(faults, []Step{g.drawShortage()})
		}
	}
	switch g.rnd.IntN(5) {
	case 0: // the last backlog is transient
		faults = append(faults, []Step{g.faultAtBacklog(scripts[len(scripts)-1], fault.Drain)})
	case 1, 2:
		for range pick(g, 1, 1, 2) {
			kind := pick(g, fault.Drain, fault.Kill, fault.Restart, fault.Isolate, pick(g, fault.Freeze, fault.FullDisk), pick(g, fault.Kinds()...))
			faults = append(faults, []Step{g.faultAtBacklog(pick(g, scripts...), kind)})
		}
	}
	g.mergeScripts(w, scripts, faults)
}

func (g *generator) drawShortage() *Fault {
	f := fault.Fault{Kind: fault.ShortDisk, Node: g.rnd.IntN(g.Clusters[0].Nodes), All: g.chance(0.7), Headroom: queueops.BlockHeadroom}
	f.Lasts = time.Duration(2000+g.rnd.IntN(queueops.BlockMs)) * time.Millisecond
	return &Fault{Op: Inject, PauseMs: 500 + g.rnd.IntN(queueops.BlockMs/3), Async: true, Fault: f}
}

// faultAtBacklog returns a fault at the node of a script's backlog.
func (g *generator) faultAtBacklog(s queueops.Script, kind fault.Kind) *Fault {
	f := fault.Draw(g.rnd, kind, g.Clusters[0].Nodes)
	return &Fault{Op: Inject, PauseMs: 1000 + g.rnd.IntN(queueops.BlockMs/2), Async: true, Fault: f, AtLeaderOf: s.Queues[0], Program: s.Program}
}

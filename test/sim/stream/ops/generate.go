package ops

import (
	"math/rand/v2"

	"warren/internal/tuning"
)

type generator struct{ rnd *rand.Rand }

func (g generator) chance(p float64) bool { return g.rnd.Float64() < p }

func pick[T any](g generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// Workload is a set of generated programs.
type Workload struct {
	Programs []Program
	Steps    []Step
	// DuringRestore holds the steps that have RestoredPercent set.
	DuringRestore []Step
}

// AdjustLimits adapts the limits of a cluster to the stream workload.
func AdjustLimits(rnd *rand.Rand, limits *tuning.Limits) {
	g := generator{rnd}
	if g.chance(0.6) { // with these limits, a replica needs a snapshot after a short outage
		limits.QueueSnapshotEntries, limits.QueueTrailingEntries = pick(g, 2, 5, 20), pick(g, 1, 2, 8)
	}
	if limits.PartBytes > 0 && limits.QueueSnapshotEntries > 0 { // otherwise a large message causes thousands of snapshots
		limits.PartBytes = max(limits.PartBytes, 4096/limits.QueueSnapshotEntries)
	}
	if limits.BackupPageBytes > 0 { // otherwise a backup of large messages exceeds its request timeout
		limits.BackupPageBytes = max(limits.BackupPageBytes, 1024)
	}
}

// Generate returns a workload with the given number of programs.
func Generate(rnd *rand.Rand, programs int) *Workload {
	g, w := generator{rnd}, new(Workload)
	for range programs {
		w.Programs = append(w.Programs, g.randomProgram())
	}
	// Half of the programs keep all messages, so that retention cannot explain a loss.
	keepAllMask := rnd.Uint64()
	for range programs * (10 + rnd.IntN(15)) {
		programIndex := rnd.IntN(programs)
		step := g.randomStep(keepAllMask>>programIndex&1 == 1)
		step.Program, step.Node, step.PauseMs = programIndex, rnd.IntN(5), pick(g, 0, 0, 0, 2, 10, 50, 150, 600)
		w.Steps = append(w.Steps, step)
	}
	for programIndex := range programs {
		if keepAllMask>>programIndex&1 == 0 && g.chance(0.5) {
			w.Programs[programIndex].Retention = g.randomRetention()
		}
		if keepAllMask>>programIndex&1 == 0 && g.chance(0.3) {
			w.Steps = append(w.Steps, partialExpiry(programIndex, rnd.IntN(5))...)
		}
		g.extend(w, programIndex)
	}
	return w
}

// partialExpiry returns steps that read a stream after its older segments have expired, and before the newer
// ones do. Random steps rarely leave the model certain that a segment must remain.
func partialExpiry(program, node int) []Step {
	publish := Step{Op: Publish, Route: Native, Count: 1, Batch: 1, Bytes: 9000}
	steps := []Step{
		{Op: SetPolicy, Retention: Retention{Seconds: 2}}, publish, publish, publish, publish,
		{Op: Read, Route: Native, Start: First, Credit: 10, LastsMs: 100, PauseMs: 400},
	}
	steps[2].PauseMs, steps[4].PauseMs = 1500, 700 // the last publish begins a segment, which triggers retention
	for i := range steps {
		steps[i].Program, steps[i].Node = program, node
	}
	return steps
}

// SteadyPublishes returns two steps of one program that each publish several times per round trip.
func SteadyPublishes(rnd *rand.Rand, programs, latencyMs int) (steps []Step) {
	program, route := rnd.IntN(programs), pick(generator{rnd}, Native, Direct, Fanout, DeadLetter)
	for _, publish := range []Step{{Route: Native, Name: "steady-publisher"}, {Route: route}} {
		publish.Op, publish.Program, publish.Node, publish.Async = Publish, program, rnd.IntN(5), true
		publish.Count, publish.Batch, publish.Ahead, publish.GapMs, publish.Bytes = 100, 1, 12, latencyMs/2, 20
		steps = append(steps, publish)
	}
	return steps
}

func (g generator) randomProgram() Program {
	return Program{
		SegmentBytes: pick(g, 0, 1, 500, 500, 4000, 50_000), FilterBytes: pick(g, 0, 0, 16, 255),
		Witness: g.chance(0.7), Trimmed: g.chance(0.2),
	}
}

func (g generator) randomRetention() Retention {
	return pick(g, Retention{Bytes: pick(g, 1, 2000, 20_000, 1<<30)}, Retention{Seconds: pick(g, 1, 3, 3600)}, Retention{Bytes: 50_000, Seconds: 5})
}

// randomStep returns a random client or operator step. If keepAll is set, the step removes no messages.
func (g generator) randomStep(keepAll bool) Step {
	ops := []Op{Publish, Publish, Publish, Publish, Publish, Publish, Publish, Read, Read, Read, Read, Read, StoreOffset, pick(g, QueryOffset, QueryOffset, Backup)}
	if !keepAll {
		ops = append(ops, SetPolicy, pick(g, ClearPolicy, ClearPolicy, Redeclare))
	}
	s := Step{Op: pick(g, ops...), Async: g.chance(0.7)}
	switch s.Op {
	case Publish:
		g.fillPublish(&s)
	case Read:
		g.fillRead(&s)
	case StoreOffset, QueryOffset:
		s.Name = pick(g, "offset-a", "offset-a", "offset-b")
	case SetPolicy:
		s.Retention = g.randomRetention()
	case Redeclare:
		s.Route = pick(g, Native, Direct)
	}
	return s
}

func (g generator) fillPublish(s *Step) {
	s.Route, s.Filter = pick(g, Native, Native, Native, Native, Direct, Direct, Fanout, DeadLetter), pick(g, "", "", "red", "green")
	s.Count, s.Batch, s.Bytes = pick(g, 1, 3, 8, 20, 40), pick(g, 1, 1, 3, 10), pick(g, 0, 20, 20, 20, 300, 300, 9000)
	if g.chance(0.02) { // each message is larger than a chunk, and three of them add a second index mark to a segment
		s.Count, s.Batch, s.Bytes = 3, 1, 600_000
		return
	}
	s.GapMs = pick(g, 0, 0, 1, 5, 30, 100)
	if s.GapMs > 5 {
		s.Async = true
	}
	if s.Route != Native {
		s.Transaction = g.chance(0.2)
		return
	}
	s.Name = pick(g, "", "publisher-a", "publisher-a", "publisher-b")
	if g.chance(0.3) {
		s.SubBatch, s.Gzip, s.Filter = pick(g, 1, 2, 5), g.chance(0.3), ""
	}
}

func (g generator) fillRead(s *Step) {
	s.Route, s.Async = pick(g, Native, Direct), true
	s.Credit, s.LastsMs = pick(g, 1, 2, 10, 100), pick(g, 0, 0, 10, 100, 500, 2000, 5000)
	switch s.Start = pick(g, First, First, Last, Next, Offset, Offset, Time, Tracked, Tracked, Active, Active); s.Start {
	case Offset:
		s.Offset = g.rnd.IntN(pick(g, 5, 50, 200))
	case Time:
		s.AgoMs = pick(g, 0, 100, 1000, 3000)
	case Tracked:
		s.Route, s.Name, s.Count, s.LastsMs = Direct, "tracked", pick(g, 0, 1, 2, 10), pick(g, 10, 100, 500, 2000)
		return
	case Active:
		s.Route, s.Name, s.LastsMs = Native, "active", pick(g, 100, 500, 2000, 5000)
		return
	}
	if g.chance(0.3) {
		s.Filter, s.Unfiltered = pick(g, "red", "green"), g.chance(0.3)
	}
}

package ops

import (
	"math/rand/v2"
	"slices"
	"time"

	"warren/internal/tuning"
	"warren/test/harness/fault"
)

type generator struct{ rnd *rand.Rand }

func (g generator) chance(p float64) bool { return g.rnd.Float64() < p }

func pick[T any](g generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// Generate returns the schedule of a seed.
func Generate(seed uint64) *Schedule {
	g := generator{rand.New(rand.NewPCG(seed, 6))}
	s := &Schedule{Seed: seed, Nodes: pick(g, 1, 3, 3, 3, 3, 5)}
	if g.chance(0.7) {
		s.Limits = tuning.Draw(g.rnd)
	}
	if g.chance(0.6) { // a short absence makes a replica need a snapshot
		s.Limits.QueueSnapshotEntries, s.Limits.QueueTrailingEntries = pick(g, 2, 5, 20), pick(g, 1, 2, 8)
	}
	if s.Limits.BackupPageBytes > 0 { // or a backup of large messages takes longer than its request may
		s.Limits.BackupPageBytes = max(s.Limits.BackupPageBytes, 1024)
	}
	for range pick(g, 1, 2, 3, 4) {
		s.Streams = append(s.Streams, g.program())
	}
	// Half of the programs keep all messages, so that no loss has an excuse.
	keeps := g.rnd.Uint64()
	for range len(s.Streams) * (10 + g.rnd.IntN(15)) {
		at := g.rnd.IntN(len(s.Streams))
		step := g.action(keeps>>at&1 == 1)
		step.Program, step.Node, step.PauseMs = at, g.rnd.IntN(5), pick(g, 0, 0, 0, 2, 10, 50, 150, 600)
		s.Steps = append(s.Steps, step)
	}
	for at := range s.Streams {
		if keeps>>at&1 == 0 && g.chance(0.5) {
			s.Streams[at].Retention = g.retention()
		}
	}
	for range pick(g, 0, 1, 2, 2, 3, 4, 5) {
		g.addFault(s)
	}
	// A second generator leaves the rest of a seed's schedule independent of this part.
	g = generator{rand.New(rand.NewPCG(seed, 7))}
	for at := range s.Streams {
		g.extend(s, at)
	}
	addDistance(s)
	return s
}

func (g generator) program() Program {
	return Program{
		SegmentBytes: pick(g, 0, 1, 500, 500, 4000, 50_000), FilterBytes: pick(g, 0, 0, 16, 255),
		Witness: g.chance(0.7), Trimmed: g.chance(0.2),
	}
}

func (g generator) retention() Retention {
	return pick(g, Retention{Bytes: pick(g, 1, 2000, 20_000, 1<<30)}, Retention{Seconds: pick(g, 1, 3, 3600)}, Retention{Bytes: 50_000, Seconds: 5})
}

// action draws a step of a client or an operator.
func (g generator) action(keeps bool) Step {
	ops := []Op{Publish, Publish, Publish, Publish, Publish, Publish, Publish, Read, Read, Read, Read, Read, StoreOffset, pick(g, QueryOffset, QueryOffset, Backup)}
	if !keeps {
		ops = append(ops, SetPolicy, pick(g, ClearPolicy, ClearPolicy, Redeclare))
	}
	s := Step{Op: pick(g, ops...), Async: g.chance(0.7)}
	switch s.Op {
	case Publish:
		g.publish(&s)
	case Read:
		g.read(&s)
	case StoreOffset, QueryOffset:
		s.Name = pick(g, "offset-a", "offset-a", "offset-b")
	case SetPolicy:
		s.Retention = g.retention()
	case Redeclare:
		s.Route = pick(g, Native, Direct)
	}
	return s
}

func (g generator) publish(s *Step) {
	s.Route, s.Filter = pick(g, Native, Native, Native, Native, Direct, Direct, Fanout, DeadLetter), pick(g, "", "", "red", "green")
	s.Count, s.Batch, s.Bytes = pick(g, 1, 3, 8, 20, 40), pick(g, 1, 1, 3, 10), pick(g, 0, 20, 20, 20, 300, 300, 9000)
	if g.chance(0.02) { // larger than a chunk, and with three of them a segment has a second mark
		s.Count, s.Batch, s.Bytes = 3, 1, 600_000
		return
	}
	if s.GapMs = pick(g, 0, 0, 1, 5, 30, 100); s.GapMs > 5 {
		s.Async = true
	}
	if s.Route != Native {
		s.Transaction = g.chance(0.2)
		return
	}
	if s.Name = pick(g, "", "publisher-a", "publisher-a", "publisher-b"); g.chance(0.3) {
		s.SubBatch, s.Gzip, s.Filter = pick(g, 1, 2, 5), g.chance(0.3), ""
	}
}

func (g generator) read(s *Step) {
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

// addFault inserts a fault. Most begin just after a publish, while its messages are being replicated.
func (g generator) addFault(s *Schedule) {
	at := g.rnd.IntN(len(s.Steps))
	for tries := 0; tries < 3 && s.Steps[at].Op != Publish; tries++ {
		at = g.rnd.IntN(len(s.Steps))
	}
	s.Steps[at].Async = true
	likely := pick(g, fault.Kill, fault.PowerOff, fault.PowerOff, fault.PowerOffAll, fault.PowerOffAll, fault.Isolate, fault.LagGroup, fault.ResetLinks, fault.Forget, fault.Grow)
	f := fault.Draw(g.rnd, pick(g, likely, pick(g, fault.Kinds()...)), s.Nodes)
	if g.chance(0.25) {
		event := pick(g, fault.Applying, fault.Applying, fault.Installed, fault.Installed, fault.Elected, fault.Reconfiguring)
		if f.When = fault.DrawTrigger(g.rnd, event); event != fault.Applying {
			f.Node, f.When.There = 0, true
		}
	} else if f.Kind == fault.Isolate && g.chance(0.25) { // the other nodes give up on the node
		f.Lasts = time.Duration(11+g.rnd.IntN(8)) * time.Second
	}
	s.Steps = slices.Insert(s.Steps, at+1, Step{Op: Inject, Fault: f, Async: g.chance(0.8), PauseMs: g.rnd.IntN(1 + pick(g, 8, 20, 100))})
}

package ops

import (
	"math/rand/v2"
	"slices"

	"warren/test/harness/fault"
)

// distantShare is the share of the schedules whose nodes are far apart.
const distantShare = 0.1

// addDistance delays the network of some schedules, and interrupts steady publishers with faults. Only
// steady publishers on such a network keep the largest number of batches and entries in flight.
func addDistance(s *Schedule) {
	g := generator{rand.New(rand.NewPCG(s.Seed, 8))}
	if s.Nodes == 1 || !g.chance(distantShare) {
		return
	}
	s.LatencyMs = 4 + g.rnd.IntN(5)
	s.Limits.EntriesInFlight, s.Limits.BatchesInFlight, s.Limits.OutboxBytes = 0, 0, 0
	// With small parts, a large message would take more round trips than its client waits for.
	s.Limits.PartBytes, s.Limits.PieceBytes, s.Limits.BackupPageBytes = 0, 0, 0
	for range 3 {
		s.Steps = slices.Insert(s.Steps, g.rnd.IntN(len(s.Steps)+1), g.interruptedFlow(s)...)
	}
}

// interruptedFlow publishes several times in each round trip. A fault begins after the publishers' set-up.
func (g generator) interruptedFlow(s *Schedule) (steps []Step) {
	program := g.rnd.IntN(len(s.Streams))
	for _, publish := range []Step{{Route: Native, Name: "steady-publisher"}, {Route: pick(g, Native, Direct, Fanout, DeadLetter)}} {
		publish.Op, publish.Program, publish.Node, publish.Async = Publish, program, g.rnd.IntN(5), true
		publish.Count, publish.Batch, publish.Ahead, publish.GapMs, publish.Bytes = 100, 1, 12, s.LatencyMs/2, 20
		steps = append(steps, publish)
	}
	// A transfer of the leadership fails proposals within a term. The other faults end the term.
	kind := pick(g, fault.Drain, fault.Drain, fault.Restart, fault.Kill, fault.PowerOff, fault.PowerOffAll, fault.Isolate, fault.Deaf, fault.ResetLinks)
	return append(steps, Step{Op: Inject, Fault: fault.Draw(g.rnd, kind, s.Nodes), PauseMs: s.LatencyMs * (20 + g.rnd.IntN(25))})
}

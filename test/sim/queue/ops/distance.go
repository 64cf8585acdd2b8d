package ops

import (
	"math/rand/v2"
	"slices"

	"warren/test/harness/fault"
)

// distantShare is the share of the schedules whose nodes are far apart.
const distantShare = 0.1

// addDistance delays the network of some schedules, and interrupts steady publishers with faults. Only a
// steady publisher on such a network keeps the largest number of batches and entries in flight.
// It draws from a random stream of its own, so the other steps of a seed do not depend on it.
func addDistance(s *Schedule, programs []*generator, setUpSteps int) {
	rnd := rand.New(rand.NewPCG(s.Seed, 10))
	if s.Nodes == 1 || rnd.Float64() >= distantShare {
		return
	}
	s.LatencyMs = 4 + rnd.IntN(5)
	s.Limits.EntriesInFlight, s.Limits.BatchesInFlight, s.Limits.OutboxBytes = 0, 0, 0
	for range 3 {
		g := programs[rnd.IntN(len(programs))]
		g.rnd = rnd
		s.Steps = slices.Insert(s.Steps, g.insertionPoint(s, setUpSteps), g.interruptedFlow(s)...)
	}
}

// interruptedFlow publishes several times in each round trip. A fault begins after a few round trips.
func (g *generator) interruptedFlow(s *Schedule) (steps []Step) {
	const before, after = 24, 8
	queues := []string{g.queues[0], pick(g, g.queues...)}
	for range before + after {
		publish := Step{Op: Publish, Client: pick(g, g.clients[0], pick(g, g.clients...)), Key: pick(g, queues...), Count: 1, Message: g.message()}
		publish.Message.Bytes = min(publish.Message.Bytes, 1000)
		publish.Async, publish.PauseMs = true, s.LatencyMs/3
		steps = append(steps, publish)
	}
	// A transfer of the leadership fails proposals within a term. The other faults end the term.
	f := fault.Draw(g.rnd, pick(g, fault.Drain, fault.Drain, fault.Restart, fault.Kill, fault.PowerOff, fault.Isolate, fault.Deaf, fault.ResetLinks), s.Nodes)
	return slices.Insert(steps, before, g.inject(f, 1))
}

package ops

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"warren/test/harness/fault"
)

// addBulk gives a few schedules a large import, or a list of several pages. Both cost more than a whole program.
// It draws from a random stream of its own, so the other steps of a seed do not depend on it.
func addBulk(s *Schedule, g *generator, setUpSteps int) {
	g.rnd = rand.New(rand.NewPCG(s.Seed, 11))
	var steps []Step
	switch n := g.rnd.IntN(100); {
	case n < 4:
		steps = g.largeImport(s)
	case n < 6:
		steps = []Step{{Op: List, Client: g.clients[0], Async: true}}
	default:
		return
	}
	s.Steps = slices.Insert(s.Steps, g.insertionPoint(s, setUpSteps), steps...)
}

// largeImport imports enough queues that their declarations share log entries. A fault or another client may
// interfere, and the operator may repeat the import. A message to all queues then checks the bindings.
func (g *generator) largeImport(s *Schedule) []Step {
	load := Step{Op: Import, Client: g.clients[0], Exchange: "imported", Count: 36 + g.rnd.IntN(10)}
	steps := []Step{load}
	steps[0].Async = true
	if g.chance(0.7) {
		rival := pick(g, load.Declarations()[1:1+load.Count]...)
		rival.Op, rival.Client = pick(g, DeclareQueue, DeleteQueue), g.clients[1]
		rival.Async, rival.PauseMs = true, g.rnd.IntN(10)
		steps = append(steps, rival)
	}
	if g.chance(0.6) {
		f := g.inject(fault.Draw(g.rnd, pick(g, fault.Restart, fault.Kill, fault.PowerOff, fault.Isolate, fault.ResetLinks), s.Nodes), 1)
		f.PauseMs = g.rnd.IntN(15)
		steps = append(steps, f)
	}
	if g.chance(0.5) {
		load.PauseMs = pick(g, 0, 500, 2000)
		steps = append(steps, load)
	}
	return append(steps, Step{Op: Publish, Client: load.Client, Exchange: load.Exchange, Count: 1, Message: Message{Bytes: 16}})
}

// Declarations returns the steps that an Import stands for: the exchange, the queues, and then the bindings.
func (s Step) Declarations() []Step {
	objects := []Step{{Op: DeclareExchange, Exchange: s.Exchange, Type: "fanout"}}
	var bindings []Step
	for i := range s.Count {
		queue := fmt.Sprint(s.Exchange, ".", i)
		objects = append(objects, Step{Op: DeclareQueue, Queue: queue})
		bindings = append(bindings, Step{Op: Bind, Exchange: s.Exchange, ToQueue: queue})
	}
	return append(objects, bindings...)
}

package ops

import (
	"math/rand/v2"
	"slices"
)

// addTails gives some programs a live tail. It draws from a random stream of its own, so the other
// steps of a seed do not depend on it.
func addTails(s *Schedule, programs []*generator, setUpSteps int) {
	rnd := rand.New(rand.NewPCG(s.Seed, 9))
	for _, g := range programs {
		if g.rnd = rnd; !g.chance(0.3) {
			continue
		}
		tail := Step{Op: Tail, Client: pick(g, g.clients...), Async: true, Count: pick(g, 5, 20), Queue: pick(g, g.queues...)}
		if len(g.exchanges) > 0 && g.chance(0.4) {
			tail.Queue, tail.Exchange, tail.Key = "", pick(g, g.exchanges...), pick(g, "", "#", g.key())
		}
		at := min(g.insertionPoint(s, setUpSteps), g.insertionPoint(s, setUpSteps)) // early, so that messages follow
		s.Steps = slices.Insert(s.Steps, at, tail)
	}
}

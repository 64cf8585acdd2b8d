package schedule

import (
	"math/rand/v2"
	"slices"

	"warren/internal/tuning"
	"warren/test/fault"
)

// generator holds the choices of one seed.
type generator struct {
	rnd *rand.Rand
	// portable restricts the schedule to the features that RabbitMQ has, too.
	portable bool
	enabled  [featureCount]bool
	schedule *Schedule

	queues, exchanges []string
	// declarations are the variants of each queue and exchange. Two variants are never equivalent.
	declarations map[string][]Step
	bindings     []Step
}

// Generate returns the schedule of a seed.
func Generate(seed uint64) *Schedule {
	g := newGenerator(seed, false)
	s := g.schedule
	s.Nodes, s.Groups = pick(g, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 1, 5), pick(g, 2, 2, 3)
	if g.chance(0.6) {
		s.Limits = tuning.Draw(g.rnd)
	}
	g.setUp()
	g.work(g.faults())
	return s
}

// Portable returns a schedule without faults that RabbitMQ can run, too.
func Portable(seed uint64) *Schedule {
	g := newGenerator(seed, true)
	for _, f := range []feature{delayedExchanges, deduplication, queueMoves, messageMoves, backups} {
		g.enabled[f] = false
	}
	g.schedule.Nodes, g.schedule.Groups = 3, 2
	g.setUp()
	g.work(nil)
	// RabbitMQ's HTTP API has no equivalent of these.
	lacking := []Op{ChangePassword, ClearPassword, SetUserTags, HTTPLogin, CloseAllConnections, TraceOn, TraceOff, SetVHostLimits, ClearVHostLimits}
	g.schedule.Steps = slices.DeleteFunc(g.schedule.Steps, func(s Step) bool { return slices.Contains(lacking, s.Op) })
	return g.schedule
}

func newGenerator(seed uint64, portable bool) *generator {
	g := &generator{
		rnd: rand.New(rand.NewPCG(seed, 0)), portable: portable,
		schedule: &Schedule{Seed: seed}, declarations: map[string][]Step{},
	}
	for f := range featureCount {
		g.enabled[f] = g.chance(f.share())
	}
	g.schedule.QuietMs = pick(g, 500, 500, 500, 500, 500, 2000, 6000)
	for i := range 2 + g.rnd.IntN(3) {
		g.schedule.Clients = append(g.schedule.Clients, Client{
			Node:          g.rnd.IntN(5),
			Transactional: i > 0 && g.uses(transactions, 0.6),
			Restricted:    i > 0 && g.uses(access, 0.4),
		})
	}
	return g
}

func (g *generator) chance(p float64) bool { return g.rnd.Float64() < p }

// uses is true with probability p if the feature is enabled.
func (g *generator) uses(f feature, p float64) bool { return g.enabled[f] && g.chance(p) }

func pick[T any](g *generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

func (g *generator) add(steps ...Step) { g.schedule.Steps = append(g.schedule.Steps, steps...) }

// faults draws up to four faults, of one or two kinds.
func (g *generator) faults() (steps []Step) {
	kinds := []fault.Kind{pick(g, fault.Kinds()...), pick(g, fault.Kinds()...)}
	for range pick(g, 0, 1, 1, 1, 2, 2, 3, 4) {
		f := fault.Draw(g.rnd, pick(g, kinds...), g.schedule.Nodes)
		steps = append(steps, Step{Op: Inject, Fault: f, Async: g.chance(0.7)})
	}
	return steps
}

// work adds the steps after the set-up. An action is a few steps of one client that follow each
// other closely. The faults begin at random places among them.
func (g *generator) work(faults []Step) {
	actions := g.actions()
	total := 0
	for _, a := range actions {
		total += a.weight
	}
	var steps []Step
	for range 15 + g.rnd.IntN(45) {
		at, n := 0, g.rnd.IntN(total)
		for ; n >= actions[at].weight; at++ {
			n -= actions[at].weight
		}
		next := actions[at].steps()
		client, async := g.rnd.IntN(len(g.schedule.Clients)), g.chance(0.4)
		for i := range next {
			next[i].Client, next[i].Async = client, next[i].Async || async
		}
		next[0].PauseMs = g.pause()
		steps = append(steps, next...)
	}
	for _, f := range faults {
		f.PauseMs = g.pause()
		steps = slices.Insert(steps, g.rnd.IntN(len(steps)+1), f)
	}
	g.add(steps...)
}

// pause is mostly 0 or about as long as a commit, so that steps race, and sometimes longer than a TTL.
func (g *generator) pause() int {
	switch n := g.rnd.IntN(100); {
	case n < 55:
		return 0
	case n < 78:
		return 1 + g.rnd.IntN(8)
	case n < 94:
		return 10 + g.rnd.IntN(200)
	}
	return 200 + g.rnd.IntN(1200)
}

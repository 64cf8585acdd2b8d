package ops

import (
	"math/rand/v2"
	"slices"

	"warren/internal/tuning"
)

// generator holds the choices for the program of one vhost.
type generator struct {
	rnd *rand.Rand
	// portable restricts the program to the features that RabbitMQ has, too.
	portable bool
	limits   tuning.Limits
	enabled  [featureCount]bool
	// intense makes the enabled features nearly certain wherever they can occur.
	intense bool
	// routed is the share of publishes that go to a declared exchange.
	routed  float64
	clients []int // indexes of Schedule.Clients

	queues, exchanges []string
	// declarations are the variants of each queue and exchange. Two variants are never equivalent.
	declarations map[string][]Step
	bindings     []Step

	// client and queue are the subjects of the current action.
	client int
	queue  string
	// receivers are the consume and get steps so far. Their clients may hold deliveries.
	receivers []Step
	requested bool // a client has begun to consume direct replies
}

// Generate returns the schedule of a seed.
func Generate(seed uint64) *Schedule {
	g := &generator{rnd: rand.New(rand.NewPCG(seed, 0))}
	s := &Schedule{Seed: seed, Nodes: pick(g, 3, 3, 3, 3, 3, 3, 3, 3, 3, 1, 1, 5), Groups: pick(g, 2, 2, 3), QuietMs: g.quiet()}
	if g.chance(0.85) {
		s.Limits = tuning.Draw(g.rnd)
	}
	var programs [][][]Step
	var generators []*generator
	for vhost := range pick(g, 1, 4, 4, 6) {
		program := newGenerator(g.rnd, s, vhost, false)
		s.Steps = append(s.Steps, program.setUp()...)
		programs, generators = append(programs, program.work()), append(generators, program)
	}
	work := g.interleave(programs, g.faults(s))
	if g.chance(0.6) {
		work = g.aim(work, s.Nodes)
	}
	work[0].PauseMs += pick(g, 0, 400) // after the pause, no fault can undo the set-up
	s.Steps = append(s.Steps, work...)
	setUpSteps := len(s.Steps) - len(work)
	addUserMoves(s, generators, setUpSteps)
	addSTOMP(s, generators, setUpSteps)
	addTails(s, generators, setUpSteps)
	addDistance(s, generators, setUpSteps)
	addBulk(s, generators[0], setUpSteps)
	return s
}

// Portable returns a schedule without faults that RabbitMQ can run, too.
func Portable(seed uint64) *Schedule {
	s := &Schedule{Seed: seed, Nodes: 3, Groups: 2, QuietMs: 2000}
	g := newGenerator(rand.New(rand.NewPCG(seed, 0)), s, 0, true)
	s.Steps = g.setUp()
	s.Steps = append(s.Steps, g.interleave([][][]Step{g.work()}, nil)...)
	// RabbitMQ's HTTP API has no equivalent of these.
	lacking := []Op{ChangePassword, ClearPassword, SetUserTags, HTTPLogin, CloseAllConnections, TraceOn, TraceOff, SetVHostLimits, ClearVHostLimits}
	s.Steps = slices.DeleteFunc(s.Steps, func(s Step) bool { return slices.Contains(lacking, s.Op) })
	return s
}

// newGenerator draws the features of a program, and adds its clients to the schedule.
func newGenerator(rnd *rand.Rand, s *Schedule, vhost int, portable bool) *generator {
	g := &generator{rnd: rnd, portable: portable, limits: s.Limits, declarations: map[string][]Step{}}
	g.intense, g.routed = g.chance(0.5), pick(g, 0.2, 0.5, 0.9)
	for f := range featureCount {
		g.enabled[f] = g.chance(f.share()) && (!portable || f.portable())
	}
	for i := range 2 + g.rnd.IntN(2) {
		g.clients = append(g.clients, len(s.Clients))
		s.Clients = append(s.Clients, Client{
			Node: g.rnd.IntN(5), VHost: vhost,
			Transactional: i > 0 && g.uses(transactions, 0.6),
			Restricted:    i > 0 && g.uses(access, 0.3),
		})
	}
	return g
}

func (g *generator) quiet() int { return pick(g, 250, 250, 250, 250, 250, 2000, 6000) }

func (g *generator) chance(p float64) bool { return g.rnd.Float64() < p }

// uses is true with probability p, or a higher one, if the feature is enabled.
func (g *generator) uses(f feature, p float64) bool {
	return g.enabled[f] && (g.chance(p) || g.intense && g.chance(p))
}

func pick[T any](g *generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// work returns the actions of a program. An action is a few steps of one client that follow each
// other closely. It often has the client or the queue of the action before it.
func (g *generator) work() (program [][]Step) {
	var actions []func() []Step
	for _, a := range g.actions() {
		actions = append(actions, slices.Repeat([]func() []Step{a.steps}, a.weight)...)
	}
	g.client, g.queue = g.clients[0], g.queues[0]
	for range 10 + g.rnd.IntN(30) {
		if g.chance(0.6) {
			g.client = pick(g, g.clients...)
		}
		if g.chance(0.4) {
			g.queue = pick(g, g.queues[0], pick(g, g.queues...))
		}
		steps, async := pick(g, actions...)(), g.chance(0.4)
		for i := range steps {
			steps[i].Client, steps[i].Async = g.client, steps[i].Async || async
			if steps[i].Op == Consume && steps[i].Queue != ReplyQueue || steps[i].Op == Get {
				g.receivers = append(g.receivers, steps[i])
			}
		}
		program = append(program, steps)
	}
	return program
}

// interleave merges programs in runs of a few actions. The faults begin at random places among
// the steps, in their order.
func (g *generator) interleave(programs [][][]Step, faults []Step) (steps []Step) {
	for count := len(programs); len(programs) > 0; {
		at := g.rnd.IntN(len(programs))
		run := min(len(programs[at]), 1+g.rnd.IntN(6))
		for _, action := range programs[at][:run] {
			if action[0].PauseMs = g.pause(); action[0].PauseMs > 10 && g.rnd.IntN(count) > 0 {
				action[0].PauseMs = 0 // the other programs' pauses count for this one, too
			}
			steps = append(steps, action...)
		}
		if programs[at] = programs[at][run:]; len(programs[at]) == 0 {
			programs = slices.Delete(programs, at, at+1)
		}
	}
	places := make([]int, len(faults))
	for i := range places {
		if places[i] = g.place(steps); i > 0 && g.chance(0.3) {
			places[i] = places[i-1] // the two faults overlap
		}
	}
	slices.Sort(places)
	for i, f := range faults {
		if f.PauseMs = g.pause(); g.chance(0.5) { // it begins in the middle of the step before it
			before := &steps[places[i]+i-1]
			before.Async, f.PauseMs = before.Async || before.Op != Inject, g.rnd.IntN(1+pick(g, 4, 20))
		}
		steps = slices.Insert(steps, places[i]+i, f)
	}
	return steps
}

// place returns an index for a fault. It prefers the places after steps that take several commits.
func (g *generator) place(steps []Step) int {
	at := g.rnd.IntN(len(steps))
	for range pick(g, 0, 3, 10) {
		if op := steps[at].Op; !op.IsCommand() && op != DeleteQueue && op != Settle {
			at = g.rnd.IntN(len(steps))
		}
	}
	return at + 1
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

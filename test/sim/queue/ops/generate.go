package ops

import (
	"math/rand/v2"
	"slices"

	"warren/internal/tuning"
)

// generator holds the choices for the program of one vhost.
type generator struct {
	rnd *rand.Rand
	// portable restricts the program to the features that RabbitMQ also has.
	portable bool
	limits   tuning.Limits
	enabled  [featureCount]bool
	// lossless disables the lossy features, so that the model can require every confirmed message.
	lossless bool
	// boostFeatures makes the enabled features nearly certain wherever they can occur.
	boostFeatures bool
	// exchangeShare is the share of publishes that go to a declared exchange.
	exchangeShare float64
	clients       []int // indexes of Workload.Clients

	queues, exchanges []string
	// declarations are the variants of each queue and exchange. Two variants are never equivalent.
	declarations map[string][]Step
	bindings     []Step

	// client and queue are the targets of the current action.
	client int
	queue  string
	// receivers are the consume and get steps so far. Their clients may hold deliveries.
	receivers        []Step
	hasReplyConsumer bool
}

// Workload is a set of generated programs, each in its own vhost.
type Workload struct {
	Clients []Client
	// Lossless lists the programs that use no lossy feature.
	Lossless []int
	// QuietMs is how long the run waits for late duplicates after the last delivery.
	QuietMs int
	// SetUp creates the topology. It runs before Steps and before any fault.
	SetUp, Steps []Step

	programs []*generator
}

// Generate returns a workload with the given number of programs, for a cluster with the given limits.
func Generate(rnd *rand.Rand, limits tuning.Limits, programs int) *Workload {
	w := generateBase(rnd, limits, programs, false)
	w.QuietMs = pick(w.programs[0], 250, 250, 250, 250, 250, 2000, 6000)
	for _, add := range []func(*generator, *Workload){(*generator).addUserMoves, (*generator).addSTOMP, (*generator).addTail} {
		for _, g := range w.programs {
			add(g, w)
		}
	}
	w.programs[0].addBulkOperation(w)
	return w
}

// Portable returns a workload of one program that RabbitMQ can also run.
func Portable(rnd *rand.Rand) *Workload {
	w := generateBase(rnd, tuning.Limits{}, 1, true)
	w.QuietMs = 2000
	// RabbitMQ's HTTP API has no equivalent of these.
	unsupportedOps := []Op{ChangePassword, ClearPassword, SetUserTags, HTTPLogin, CloseAllConnections, TraceOn, TraceOff, SetVHostLimits, ClearVHostLimits}
	isUnsupported := func(s Step) bool { return slices.Contains(unsupportedOps, s.Op) }
	w.SetUp, w.Steps = slices.DeleteFunc(w.SetUp, isUnsupported), slices.DeleteFunc(w.Steps, isUnsupported)
	return w
}

// generateBase returns the set-up and the interleaved actions of the programs.
func generateBase(rnd *rand.Rand, limits tuning.Limits, programs int, portable bool) *Workload {
	w := new(Workload)
	var actions [][][]Step
	for vhost := range programs {
		g := &generator{rnd: rnd, portable: portable, limits: limits, declarations: map[string][]Step{}}
		g.initProgram(w, vhost)
		w.SetUp = append(w.SetUp, g.setUp()...)
		w.programs, actions = append(w.programs, g), append(actions, g.generateActions())
	}
	w.Steps = w.programs[0].interleave(actions)
	return w
}

// SteadyPublishes returns steps of one program that publish several times per round trip.
func (w *Workload) SteadyPublishes(latencyMs int) (steps []Step) {
	g := pick(w.programs[0], w.programs...)
	queues := []string{g.queues[0], pick(g, g.queues...)}
	for range 32 {
		publish := Step{Op: Publish, Client: pick(g, g.clients[0], pick(g, g.clients...)), Key: pick(g, queues...), Count: 1, Message: g.randomMessage()}
		publish.Message.Bytes = min(publish.Message.Bytes, 1000)
		publish.Async, publish.PauseMs = true, latencyMs/3
		steps = append(steps, publish)
	}
	return steps
}

// initProgram draws the features of a program, and adds its clients to the workload.
func (g *generator) initProgram(w *Workload, vhost int) {
	g.boostFeatures, g.exchangeShare = g.chance(0.5), pick(g, 0.2, 0.5, 0.9)
	if g.lossless = g.chance(0.5); g.lossless {
		w.Lossless = append(w.Lossless, vhost)
	}
	for f := range featureCount {
		g.enabled[f] = g.chance(f.probability()) && (!g.portable || f.isPortable()) && (!g.lossless || !f.isLossy())
	}
	for i := range 2 + g.rnd.IntN(2) {
		g.clients = append(g.clients, len(w.Clients))
		w.Clients = append(w.Clients, Client{
			Node: g.rnd.IntN(5), VHost: vhost,
			Transactional: i > 0 && g.drawFeature(transactions, 0.6),
			Restricted:    i > 0 && g.drawFeature(accessControl, 0.3),
		})
	}
}

// insertSteps inserts steps at a random position after the first step.
func (g *generator) insertSteps(w *Workload, steps ...Step) {
	w.Steps = slices.Insert(w.Steps, 1+g.rnd.IntN(len(w.Steps)), steps...)
}

func (g *generator) chance(p float64) bool { return g.rnd.Float64() < p }

// drawFeature returns true with probability p if the feature is enabled, or with a higher probability if
// boostFeatures is also set.
func (g *generator) drawFeature(f feature, p float64) bool {
	return g.enabled[f] && (g.chance(p) || g.boostFeatures && g.chance(p))
}

func pick[T any](g *generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// generateActions returns the actions of a program. An action is a few consecutive steps of one client. It
// often reuses the client or the queue of the previous action.
func (g *generator) generateActions() (program [][]Step) {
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

// interleave merges the actions of all programs into one list, taking a few actions from a random program at
// a time.
func (g *generator) interleave(programs [][][]Step) (steps []Step) {
	for count := len(programs); len(programs) > 0; {
		at := g.rnd.IntN(len(programs))
		run := min(len(programs[at]), 1+g.rnd.IntN(6))
		for _, action := range programs[at][:run] {
			action[0].PauseMs = DrawPause(g.rnd)
			if action[0].PauseMs > 10 && g.rnd.IntN(count) > 0 {
				action[0].PauseMs = 0 // keeps the total pause time independent of the number of programs
			}
			steps = append(steps, action...)
		}
		programs[at] = programs[at][run:]
		if len(programs[at]) == 0 {
			programs = slices.Delete(programs, at, at+1)
		}
	}
	return steps
}

// DrawPause returns a pause in milliseconds. It is mostly 0 or about as long as a commit, so that steps
// race, and sometimes longer than a TTL.
func DrawPause(rnd *rand.Rand) int {
	switch n := rnd.IntN(100); {
	case n < 55:
		return 0
	case n < 78:
		return 1 + rnd.IntN(8)
	case n < 94:
		return 10 + rnd.IntN(200)
	}
	return 200 + rnd.IntN(1200)
}

package ops

import (
	"math/rand/v2"
	"slices"
)

type generator struct {
	rnd *rand.Rand
	Program
	steps []Step
}

func (g *generator) chance(p float64) bool { return g.rnd.Float64() < p }

func pick[T any](g *generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// Generate returns a program and its steps: a few changes of role, with clients before, during and after each.
func Generate(rnd *rand.Rand) (*Program, []Step) {
	g := &generator{rnd: rnd}
	queues := []string{Plain, Priority, Keyed, Atomic, Expiring, Limited, Delayed, Recreated, Stream}
	rnd.Shuffle(len(queues), func(i, j int) { queues[i], queues[j] = queues[j], queues[i] })
	g.Program = Program{
		Queues:     queues[:pick(g, 1, 2, 3, 3, 5)],
		FullAt:     pick(g, 0, 0, 1, 4),
		LatencyMs:  pick(g, 0, 0, 2, 25),
		LastChange: pick(g, "", "", Promote, Handover),
	}
	g.addClients(pick(g, 0, 3, 8))
	g.add(Step{Op: Follow})
	g.addClients(5 + rnd.IntN(15))
	for range pick(g, 1, 1, 1, 2, 2, 3) {
		change := Step{Op: pick(g, Promote, Handover)}
		if change.Op == Promote && g.chance(0.2) {
			change.GapMs = 1 + rnd.IntN(800)
		}
		g.add(change)
		g.addClients(2 + rnd.IntN(8))
		if change.Op == Promote && g.chance(0.5) {
			g.add(Step{Op: Follow})
			g.addClients(rnd.IntN(6))
		}
	}
	return &g.Program, g.steps
}

func (g *generator) add(s Step) {
	s.Side, s.Node = g.rnd.IntN(2), g.rnd.IntN(3)
	s.PauseMs, s.Async = g.rnd.IntN(1+pick(g, 0, 10, 100, 600)), g.chance(0.85)
	g.steps = append(g.steps, s)
}

func (g *generator) addClients(count int) {
	for range count {
		switch queue := pick(g, g.Queues...); {
		case queue == Recreated && g.chance(0.25):
			g.add(Step{Op: Recreate, GapMs: pick(g, 0, 0, 600)})
		case queue != Stream && g.chance(0.1):
			g.add(Step{Op: MoveQueue, Queue: pick(g, queue, queue, Dead, Output)})
		case g.chance(0.55):
			g.add(g.publisher(queue))
		default:
			g.add(g.consumer(queue))
		}
	}
}

func (g *generator) publisher(queue string) Step {
	s := Step{Op: Publish, Queue: queue, Count: 1 + g.rnd.IntN(12), GapMs: pick(g, 0, 0, 5, 40, 150), Bytes: pick(g, 0, 10, 10, 300)}
	if g.chance(0.1) {
		s.Count, s.Bytes = pick(g, 1, 2), pick(g, 2000, 9000)
	}
	switch queue {
	case Priority:
		s.Priority = g.rnd.IntN(3)
	case Keyed:
		s.Key = pick(g, "a", "b", "c")
	case Delayed, Expiring:
		s.DueMs = pick(g, 20, 400, 1000, 2500)
	}
	return s
}

func (g *generator) consumer(queue string) Step {
	s := Step{
		Op:         Consume,
		Queue:      queue,
		Count:      1 + g.rnd.IntN(8),
		GapMs:      pick(g, 0, 0, 5, 40, 150),
		Settlement: pick(g, Ack, Ack, Reject, Reject, Requeue, Work, Work),
		Prefetch:   pick(g, 1, 3, 10),
		LastsMs:    pick(g, 100, 600, 1500),
	}
	switch {
	case queue == Stream:
		s.Settlement, s.Count = Read, 100
	case slices.Contains([]string{Expiring, Limited}, queue) || g.chance(0.1):
		s.Queue, s.Settlement = Dead, pick(g, Ack, Requeue, Work)
	case queue == Atomic:
		s.Settlement = pick(g, Transact, Transact, Transact, Reject)
	}
	return s
}

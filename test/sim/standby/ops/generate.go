package ops

import (
	"math/rand/v2"
	"slices"
)

type generator struct {
	rnd *rand.Rand
	Program
	steps   []Step
	primary int // the side that is most likely the primary
}

func (g *generator) chance(p float64) bool { return g.rnd.Float64() < p }

func pick[T any](g *generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// Generate returns a program and its steps: a few changes of role, with clients before, during and after each.
func Generate(rnd *rand.Rand) (*Program, []Step) {
	g := &generator{rnd: rnd}
	queues := []string{Plain, Priority, Keyed, Atomic, Expiring, Limited, Delayed, Recreated, Stream, Session}
	rnd.Shuffle(len(queues), func(i, j int) { queues[i], queues[j] = queues[j], queues[i] })
	g.Program = Program{
		Queues:     queues[:pick(g, 1, 2, 3, 3, 5)],
		FullAt:     pick(g, 0, 0, 1, 4),
		LatencyMs:  pick(g, 0, 0, 2, 25),
		LastChange: pick(g, "", "", Promote, Handover),
	}
	if g.chance(0.4) {
		g.require(pick(g, Stream, Session))
	}
	if slices.Contains(g.Queues, Stream) {
		g.RetainedBytes = pick(g, 0, 2*SegmentBytes, 6*SegmentBytes)
	}
	g.addFirstCopy()
	restores := g.chance(0.5)
	for i := range pick(g, 1, 1, 1, 2, 2, 3) {
		if restores && (i == 0 || g.chance(0.4)) {
			g.addRestore()
		} else {
			g.addRoleChange()
		}
	}
	return &g.Program, g.steps
}

func (g *generator) require(queue string) {
	if !slices.Contains(g.Queues, queue) {
		g.Queues = append(g.Queues, queue)
	}
}

func (g *generator) addFirstCopy() {
	if g.chance(0.12) {
		g.addClients(8 + g.rnd.IntN(8))
		g.add(Step{Op: Salvage, Defined: g.chance(0.85), GapMs: g.rnd.IntN(20 + 6*g.LatencyMs), LastsMs: pick(g, 0, 0, 50)})
		g.addAfterPromotion()
		return
	}
	g.addClients(pick(g, 0, 3, 8))
	if g.chance(0.9) { // otherwise a snapshot may precede it
		g.add(Step{Op: Follow})
	}
	g.addClients(5 + g.rnd.IntN(10))
}

func (g *generator) addRoleChange() {
	if g.chance(0.15) {
		g.add(pick(g, Step{Op: Rehearse}, Step{Op: Unpair, GapMs: g.rnd.IntN(1500)}))
		g.addClients(2 + g.rnd.IntN(6))
	}
	if g.chance(0.5) {
		g.add(pick(g, Step{Op: Handover}, Step{Op: Handover}, Step{Op: Handover, Transient: true, GapMs: g.rnd.IntN(500)}))
		g.primary = 1 - g.primary
		g.addClients(2 + g.rnd.IntN(8))
		return
	}
	promote := Step{Op: Promote}
	if g.chance(0.2) {
		promote.GapMs = 1 + g.rnd.IntN(800)
	}
	g.addLateReader()
	g.addOn(1-g.primary, promote)
	g.addAfterPromotion()
}

// addLateReader lets a reader of the stream see messages that may never reach the standby.
func (g *generator) addLateReader() {
	if slices.Contains(g.Queues, Stream) {
		g.add(Step{Op: Consume, Queue: Stream, Settlement: Read, Count: 100, Prefetch: 10, LastsMs: 2000})
		g.add(Step{Op: Publish, Queue: Stream, Count: 12, GapMs: 80, Bytes: 10})
	}
}

func (g *generator) addAfterPromotion() {
	g.addClients(2 + g.rnd.IntN(8))
	if g.chance(0.12) {
		g.add(Step{Op: Revert})
	} else {
		g.primary = 1 - g.primary
	}
	if g.chance(0.5) {
		g.add(Step{Op: Follow})
		g.addClients(g.rnd.IntN(6))
	}
}

func (g *generator) add(s Step) { g.addOn(g.rnd.IntN(2), s) }

func (g *generator) addOn(side int, s Step) {
	s.Side, s.Node = side, g.rnd.IntN(3)
	s.PauseMs, s.Async = g.rnd.IntN(1+pick(g, 0, 10, 100, 600)), g.chance(0.85)
	g.steps = append(g.steps, s)
}

func (g *generator) addClients(count int) {
	for range count {
		switch queue := pick(g, g.Queues...); {
		case queue == Recreated && g.chance(0.25):
			g.add(Step{Op: Recreate, GapMs: pick(g, 0, 0, 600)})
		case queue == Session && g.chance(0.5):
			g.add(g.registerWriter())
		case queue != Stream && queue != Session && g.chance(0.1):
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

func (g *generator) registerWriter() Step {
	s := Step{Op: pick(g, Retain, Retain, Retain, Subscribe, Subscribe, Unsubscribe), Key: pick(g, "a", "b")}
	if s.Op == Retain {
		s.Count, s.GapMs, s.Bytes = 1+g.rnd.IntN(12), pick(g, 0, 40, 150), pick(g, 0, 10, 10, 300)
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
		s.Settlement, s.Count, s.Resumes = Read, 100, g.chance(0.5)
	case queue == Session:
		s.Settlement = Ack
	case slices.Contains([]string{Expiring, Limited}, queue) || g.chance(0.1):
		s.Queue, s.Settlement = Dead, pick(g, Ack, Requeue, Work)
	case queue == Atomic:
		s.Settlement = pick(g, Transact, Transact, Transact, Reject)
	}
	return s
}

package ops

import "slices"

// addStreamShovel adds a shovel from or to a stream. Its steps are asynchronous and have no pause, so they do
// not change the timing of the other programs.
func (g generator) addStreamShovel(w *Workload) {
	p, number := g.randomStreamShovel(), len(w.Programs)
	w.Programs = append(w.Programs, p)
	insert := func(at int, step Step) {
		step.Program, step.Node, step.Async = number, g.rnd.IntN(3), true
		w.Steps = slices.Insert(w.Steps, at, step)
	}
	for range 6 + g.rnd.IntN(8) {
		at := g.rnd.IntN(len(w.Steps))
		for i, step := range g.randomStreamSteps(&p) {
			insert(at+i, step)
		}
	}
	if p.Late {
		insert(g.rnd.IntN(len(w.Steps)/2), Step{Op: SetLink, Prefetch: p.Prefetch})
	}
	if p.LateSource {
		insert(g.rnd.IntN(len(w.Steps)/2), Step{Op: DeclareQueue, Side: p.From, Queue: In})
	}
	if p.LateDestination {
		insert(g.rnd.IntN(len(w.Steps)), Step{Op: OpenDestination})
	}
}

func (g generator) randomStreamShovel() Program {
	p := Program{Kind: Shovel, AckMode: OnConfirm, From: g.rnd.IntN(2), Host: g.rnd.IntN(2), Prefetch: g.randomPrefetch(), Late: g.chance(0.2)}
	p.To = 1 - p.From
	if g.chance(0.15) {
		p.To = p.From
	}
	p.FromStream = g.chance(0.8)
	p.ToStream = !p.FromStream || g.chance(0.6)
	p.FromExchange, p.ToExchange, p.LateDestination = g.chance(0.15), g.chance(0.2), g.chance(0.4)
	p.Predeclared = !p.ToExchange && g.chance(0.3)
	if p.ReadsStream() {
		p.Start, p.Tracked, p.LateSource = pick(g, "", "", Next, First), g.chance(0.4), g.chance(0.35)
	}
	return p
}

// randomStreamSteps returns one or two consecutive steps for a stream shovel. It never returns a step that
// consumes from or moves a stream; clients read streams only at the end of the run.
func (g generator) randomStreamSteps(p *Program) []Step {
	if p.LateSource && g.chance(0.1) {
		return []Step{{Op: DeleteQueue, Side: p.From, Queue: In}, {Op: DeclareQueue, Side: p.From, Queue: In}}
	}
	for {
		s := g.randomStep(p)
		if s.Op != Consume && s.Op != MoveQueue || !p.IsStream(Place{s.Side, s.Queue}) {
			return []Step{s}
		}
	}
}

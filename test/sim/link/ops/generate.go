package ops

import (
	"math/rand/v2"
	"slices"
)

type generator struct{ rnd *rand.Rand }

func (g generator) chance(p float64) bool { return g.rnd.Float64() < p }

func pick[T any](g generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// Workload is a set of generated programs.
type Workload struct {
	Programs []Program
	Steps    []Step
}

// Generate returns a workload with the given number of programs. It often adds a shovel whose source or
// destination is a stream. exclusive means that no other workload shares the clusters; in that case Generate
// may return a single migration instead.
func Generate(rnd *rand.Rand, programs int, exclusive bool) *Workload {
	g, w := generator{rnd}, new(Workload)
	for range programs {
		w.Programs = append(w.Programs, g.randomProgram())
	}
	if exclusive && g.chance(0.2) { // a migration covers all vhosts, so it is the only program
		w.Programs = []Program{g.randomMigration()}
	}
	for range programs * (6 + rnd.IntN(10)) {
		programIndex := rnd.IntN(len(w.Programs))
		step := g.randomStep(&w.Programs[programIndex])
		step.Program, step.Node, step.PauseMs = programIndex, rnd.IntN(3), pick(g, 0, 0, 0, 2, 10, 50, 150, 600)
		w.Steps = append(w.Steps, step)
	}
	for programIndex, p := range w.Programs {
		if p.Late {
			w.Steps = slices.Insert(w.Steps, rnd.IntN(len(w.Steps)/2), Step{Op: SetLink, Program: programIndex, Prefetch: p.Prefetch})
		}
	}
	if w.Programs[0].Kind != Migration && g.chance(0.6) {
		g.addStreamShovel(w)
	}
	for programIndex := range w.Programs {
		if g.chance(0.3) {
			g.addConditionalDeletions(w, programIndex)
		}
	}
	for i := range w.Programs {
		if p := &w.Programs[i]; p.Kind == Shovel && g.chance(0.4) {
			g.chooseProtocols(p)
		}
	}
	return w
}

// chooseProtocols lets the ends of a shovel speak AMQP 1.0, where its other settings allow that.
func (g generator) chooseProtocols(p *Program) {
	if !p.FromExchange && !p.FromStream && p.DeleteAfter != QueueLength {
		p.FromProtocol = pick(g, AMQP10, AMQP10, Local)
	}
	p.ToProtocol = pick(g, AMQP10, AMQP10, Local, "")
	if p.ToProtocol == AMQP10 {
		p.Predeclared = !p.ToExchange // an address declares no queue
	}
}

func (g generator) randomProgram() Program {
	p := Program{
		Kind:    pick(g, Shovel, Shovel, Shovel, Shovel, ExchangeFederation, ExchangeFederation, QueueFederation, QueueFederation),
		AckMode: pick(g, OnConfirm, OnConfirm, OnConfirm, OnConfirm, OnConfirm, OnConfirm, OnPublish, NoAck),
		From:    g.rnd.IntN(2), Late: g.chance(0.2), Prefetch: g.randomPrefetch(), Priorities: g.chance(0.25),
		FromLength: pick(g, 0, 0, 0, 0, 0, 10), ToLength: pick(g, 0, 0, 0, 0, 1, 8),
	}
	p.To, p.Host = 1-p.From, 1-p.From
	switch p.Kind {
	case Shovel:
		g.fillShovel(&p)
	case ExchangeFederation:
		p.TwoWay, p.MaxHops = g.chance(0.5), pick(g, 1, 2, 3)
	case QueueFederation:
		p.TwoWay = g.chance(0.4)
	}
	return p
}

func (g generator) randomMigration() Program {
	p := Program{Kind: Migration, AckMode: OnConfirm, From: g.rnd.IntN(2), Late: g.chance(0.3), Priorities: g.chance(0.25), ToLength: pick(g, 0, 0, 0, 0, 30)}
	p.To, p.Host, p.FromLength = 1-p.From, 1-p.From, p.ToLength
	if g.chance(0.3) {
		p = Program{Kind: Migration, AckMode: OnConfirm, From: p.From, To: p.To, Host: p.Host, Late: p.Late, FromStream: true, ToStream: true, Start: First}
	}
	return p
}

func (g generator) randomPrefetch() int { return pick(g, 1, 2, 3, 10, 1000) }

func (g generator) fillShovel(p *Program) {
	p.Host = g.rnd.IntN(2)
	if g.chance(0.15) {
		p.To = p.From // both ends are local, or both are remote
	}
	p.FromExchange, p.ToExchange = g.chance(0.25), g.chance(0.25)
	p.Predeclared = !p.ToExchange && g.chance(0.3)
	if p.FromExchange {
		return
	}
	p.DeliveryLimit = pick(g, 0, 0, 1, 2)
	if g.chance(0.2) && p.AckMode != NoAck { // the broker rejects delete-after with no-ack
		p.DeleteAfter = pick(g, QueueLength, 1, 7, 30)
		p.Late = p.Late || p.DeleteAfter == QueueLength
	}
}

func (g generator) randomStep(p *Program) Step {
	ops := []Op{Publish, Publish, Publish, Publish, Publish, Publish, Consume, Consume, MoveQueue}
	if p.Kind == Migration && p.FromStream { // clients read streams only at the end, and a second migration would copy the stream again
		if op := pick(g, Publish, Publish, Publish, Publish, Switch, Back); op != Publish {
			return Step{Op: op, Async: true}
		}
		return g.publishStep(p, Step{Op: Publish, Async: g.chance(0.7)})
	}
	if p.Kind != Migration {
		ops = append(ops, RestartLink)
	}
	if p.DeleteAfter == 0 {
		ops = append(ops, SetLink, pick(g, Publish, SetLink, DeleteLink))
	}
	switch {
	case p.Kind == ExchangeFederation:
		ops = append(ops, Bind, Bind, Unbind)
	case p.Kind == Migration:
		ops = append(ops, Switch, Switch, Back, Back)
	case p.Kind == QueueFederation:
		ops = append(ops, Consume, Consume, Consume)
	case p.Kind == Shovel && !p.ToExchange && p.DeleteAfter == 0:
		ops = append(ops, pick(g, DeleteQueue, DeclareQueue))
	}
	s, place := Step{Op: pick(g, ops...), Async: g.chance(0.7)}, p.Destination()
	switch s.Op {
	case Publish:
		return g.publishStep(p, s)
	case Consume:
		if q := pick(g, p.Queues()...); q.Queue != In && g.chance(0.6) {
			place = q
		}
		s.Async, s.LastsMs, s.Prefetch = true, pick(g, 10, 100, 500, 2000, 5000), g.randomPrefetch()
	case MoveQueue:
		place = pick(g, p.Queues()...)
	case Bind, Unbind:
		place, s.Key = pick(g, p.Queues()...), pick(g, FirstKey, "b", "b", "c", "c")
	case SetLink:
		return Step{Op: SetLink, Async: s.Async, Prefetch: g.randomPrefetch()}
	case RestartLink, DeleteLink, Switch, Back:
		return s
	}
	s.Side, s.Queue = place.Side, place.Queue
	return s
}

func (g generator) publishStep(p *Program, s Step) Step {
	s.Side, s.Count, s.Bytes = p.From, pick(g, 1, 3, 8, 20, 40), pick(g, 0, 20, 20, 20, 300, 9000)
	s.GapMs = pick(g, 0, 0, 1, 5, 30, 100)
	if s.GapMs > 5 {
		s.Async = true
	}
	if p.Kind != Shovel && !p.FromStream && g.chance(0.3) {
		s.Side = p.To
	}
	if p.UsesExchange() {
		s.Key = pick(g, FirstKey, FirstKey, FirstKey, FirstKey, "b", "c")
	}
	if p.Priorities {
		s.Priority = g.rnd.IntN(3)
	}
	return s
}

// addConditionalDeletions follows each Publish step of a shovel with an if-empty deletion of its destination
// queue, so that the deletion races with the forwarded messages.
func (g generator) addConditionalDeletions(w *Workload, program int) {
	p := &w.Programs[program]
	if p.Kind != Shovel || p.ToExchange || p.ToStream || p.DeleteAfter != 0 {
		return
	}
	for at, step := range slices.Backward(w.Steps) {
		if step.Program == program && step.Op == Publish {
			w.Steps[at].Async = true
			w.Steps = slices.Insert(w.Steps, at+1, Step{
				Op: DeleteQueue, IfEmpty: true, Program: program, Side: p.To, Queue: Out, Node: g.rnd.IntN(3), PauseMs: g.rnd.IntN(8), Async: true,
			})
		}
	}
}

package ops

import (
	"math/rand/v2"
	"slices"
	"time"

	"warren/internal/tuning"
	"warren/test/harness/fault"
)

type generator struct{ rnd *rand.Rand }

func (g generator) chance(p float64) bool { return g.rnd.Float64() < p }

func pick[T any](g generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// Generate returns the schedule of a seed.
func Generate(seed uint64) *Schedule {
	g := generator{rand.New(rand.NewPCG(seed, 5))}
	s := &Schedule{Seed: seed}
	for side := range s.Clusters {
		s.Clusters[side] = Cluster{Nodes: pick(g, 3, 3, 1), Groups: 2}
		if g.chance(0.6) {
			s.Clusters[side].Limits = tuning.Draw(g.rnd)
		}
	}
	for range pick(g, 2, 4, 4) {
		s.Programs = append(s.Programs, g.program())
	}
	actions := len(s.Programs) * (6 + g.rnd.IntN(10))
	if g.chance(0.2) { // a migration covers all vhosts, so it is the only program
		s.Programs = []Program{g.migration()}
	}
	for range actions {
		at := g.rnd.IntN(len(s.Programs))
		step := g.action(&s.Programs[at])
		step.Program, step.Node, step.PauseMs = at, g.rnd.IntN(3), pick(g, 0, 0, 0, 2, 10, 50, 150, 600)
		s.Steps = append(s.Steps, step)
	}
	for at, p := range s.Programs {
		if p.Late {
			s.Steps = slices.Insert(s.Steps, g.rnd.IntN(len(s.Steps)/2), Step{Op: SetLink, Program: at, Prefetch: p.Prefetch})
		}
	}
	for range pick(g, 0, 1, 2, 2, 3, 4, 5) {
		g.addFault(s, g.place(s))
	}
	for range pick(g, 0, 0, 2, 5) {
		g.addDoubt(s, g.place(s))
	}
	// A second generator leaves the rest of a seed's schedule independent of this part.
	if g := (generator{rand.New(rand.NewPCG(seed, 7))}); s.Programs[0].Kind != Migration && g.chance(0.6) {
		g.addStreamShovel(s)
	}
	for at := range s.Programs {
		if g := (generator{rand.New(rand.NewPCG(seed, 11+uint64(at)))}); g.chance(0.3) {
			g.addConditionalDeletions(s, at)
		}
	}
	return s
}

func (g generator) program() Program {
	p := Program{
		Kind:    pick(g, Shovel, Shovel, Shovel, Shovel, ExchangeFederation, ExchangeFederation, QueueFederation, QueueFederation),
		AckMode: pick(g, OnConfirm, OnConfirm, OnConfirm, OnConfirm, OnConfirm, OnConfirm, OnPublish, NoAck),
		From:    g.rnd.IntN(2), Late: g.chance(0.2), Prefetch: g.prefetch(), Priorities: g.chance(0.25),
		FromLength: pick(g, 0, 0, 0, 0, 0, 10), ToLength: pick(g, 0, 0, 0, 0, 1, 8),
	}
	p.To, p.Host = 1-p.From, 1-p.From
	switch p.Kind {
	case Shovel:
		g.shovel(&p)
	case ExchangeFederation:
		p.TwoWay, p.MaxHops = g.chance(0.5), pick(g, 1, 2, 3)
	case QueueFederation:
		p.TwoWay = g.chance(0.4)
	}
	return p
}

func (g generator) migration() Program {
	p := Program{Kind: Migration, AckMode: OnConfirm, From: g.rnd.IntN(2), Late: g.chance(0.3), Priorities: g.chance(0.25), ToLength: pick(g, 0, 0, 0, 0, 30)}
	p.To, p.Host, p.FromLength = 1-p.From, 1-p.From, p.ToLength
	return p
}

func (g generator) prefetch() int { return pick(g, 1, 2, 3, 10, 1000) }

func (g generator) shovel(p *Program) {
	if p.Host = g.rnd.IntN(2); g.chance(0.15) {
		p.To = p.From // both ends are local, or both are remote
	}
	p.FromExchange, p.ToExchange = g.chance(0.25), g.chance(0.25)
	p.Predeclared = !p.ToExchange && g.chance(0.3)
	if p.FromExchange {
		return
	}
	p.DeliveryLimit = pick(g, 0, 0, 1, 2)
	if g.chance(0.2) && p.AckMode != NoAck { // the broker refuses a count with that mode
		p.DeleteAfter = pick(g, QueueLength, 1, 7, 30)
		p.Late = p.Late || p.DeleteAfter == QueueLength
	}
}

// action draws a step of a client or an operator.
func (g generator) action(p *Program) Step {
	ops := []Op{Publish, Publish, Publish, Publish, Publish, Publish, Consume, Consume, MoveQueue}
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
	s, at := Step{Op: pick(g, ops...), Async: g.chance(0.7)}, p.Destination()
	switch s.Op {
	case Publish:
		return g.publish(p, s)
	case Consume:
		if q := pick(g, p.Queues()...); q.Queue != In && g.chance(0.6) {
			at = q
		}
		s.Async, s.LastsMs, s.Prefetch = true, pick(g, 10, 100, 500, 2000, 5000), g.prefetch()
	case MoveQueue:
		at = pick(g, p.Queues()...)
	case Bind, Unbind:
		at, s.Key = pick(g, p.Queues()...), pick(g, FirstKey, "b", "b", "c", "c")
	case SetLink:
		return Step{Op: SetLink, Async: s.Async, Prefetch: g.prefetch()}
	case RestartLink, DeleteLink, Switch, Back:
		return s
	}
	s.Side, s.Queue = at.Side, at.Queue
	return s
}

func (g generator) publish(p *Program, s Step) Step {
	s.Side, s.Count, s.Bytes = p.From, pick(g, 1, 3, 8, 20, 40), pick(g, 0, 20, 20, 20, 300, 9000)
	if s.GapMs = pick(g, 0, 0, 1, 5, 30, 100); s.GapMs > 5 {
		s.Async = true
	}
	if p.Kind != Shovel && g.chance(0.3) {
		s.Side = p.To
	}
	if p.Routed() {
		s.Key = pick(g, FirstKey, FirstKey, FirstKey, FirstKey, "b", "c")
	}
	if p.Priorities {
		s.Priority = g.rnd.IntN(3)
	}
	return s
}

// addConditionalDeletions deletes a shovel's destination, if it is empty, while published messages are on their way to it.
func (g generator) addConditionalDeletions(s *Schedule, program int) {
	p := &s.Programs[program]
	if p.Kind != Shovel || p.ToExchange || p.ToStream || p.DeleteAfter != 0 {
		return
	}
	for at, step := range slices.Backward(s.Steps) {
		if step.Program == program && step.Op == Publish {
			s.Steps[at].Async = true
			s.Steps = slices.Insert(s.Steps, at+1, Step{
				Op: DeleteQueue, IfEmpty: true, Program: program, Side: p.To, Queue: Out, Node: g.rnd.IntN(3), PauseMs: g.rnd.IntN(8), Async: true,
			})
		}
	}
}

// place returns the index of a step, which is nearly always a publish.
func (g generator) place(s *Schedule) int {
	at := g.rnd.IntN(len(s.Steps))
	for range 5 {
		if s.Steps[at].Op != Publish {
			at = g.rnd.IntN(len(s.Steps))
		}
	}
	return at
}

// addDoubt holds back one direction during a step, and then resets the connections. Usually
// the messages arrive, and their confirms or acknowledgements are lost.
func (g generator) addDoubt(s *Schedule, at int) {
	next := &s.Steps[at]
	hold := fault.Fault{Kind: fault.HoldLink, Lasts: time.Duration(pick(g, 15, 40, 150)) * time.Millisecond}
	step := Step{Op: Impair, Side: pick(g, 1-next.Side, 1-next.Side, next.Side), Fault: hold, Reset: true, Async: true, PauseMs: next.PauseMs + 100}
	next.PauseMs = 0
	s.Steps = slices.Insert(s.Steps, at, step)
}

// addFault inserts a fault just after a step, while the messages of a publish cross the link.
func (g generator) addFault(s *Schedule, at int) {
	before := &s.Steps[at]
	step := Step{Program: before.Program, Side: g.rnd.IntN(2), Async: g.chance(0.8), PauseMs: g.rnd.IntN(1 + pick(g, 8, 20, 100))}
	before.Async = true
	switch n := g.rnd.IntN(10); {
	case n < 4:
		step.Op, step.Reset = Impair, g.chance(0.5)
		step.Fault = fault.Draw(g.rnd, pick(g, fault.OneWay, fault.OneWay, fault.HoldLink, fault.HoldLink, fault.ResetLinks, fault.SlowLinks, fault.LossyLinks), 1)
		step.Fault.All = g.chance(0.3)
	case n < 7:
		step.Op, step.Side, step.AtHost = Inject, s.Programs[step.Program].Host, true
		step.Fault = g.fault(s, step.Side, pick(g, fault.Kill, fault.Kill, fault.PowerOff, fault.Restart, fault.Isolate, fault.Isolate, fault.Deaf, fault.LagMetadata, fault.Drain))
		if g.chance(0.25) { // the other nodes give up on the host
			step.Fault.Lasts = time.Duration(11+g.rnd.IntN(8)) * time.Second
		}
	default:
		step.Op, step.Fault = Inject, g.fault(s, step.Side, pick(g, fault.Kinds()...))
	}
	if p := &s.Programs[0]; p.Kind == Migration && step.Side == p.From && slices.Contains([]fault.Kind{fault.Shrink, fault.Forget, fault.Recover}, step.Fault.Kind) {
		return // a migration keeps the URLs of its start, so one of those nodes must remain
	}
	s.Steps = slices.Insert(s.Steps, at+1, step)
}

func (g generator) fault(s *Schedule, side int, kind fault.Kind) fault.Fault {
	f := fault.Draw(g.rnd, kind, s.Clusters[side].Nodes)
	if g.chance(0.2) {
		f.When = fault.DrawTrigger(g.rnd, fault.Applying)
	}
	return f
}

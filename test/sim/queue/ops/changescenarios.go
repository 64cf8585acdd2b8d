package ops

import (
	"math/rand/v2"
	"slices"
)

// ChangeScenario is a program that changes a queue in a state that random steps rarely produce. It needs a fault at the
// queue's leader before, during or after Change.
type ChangeScenario struct {
	LeaderScenario
	Change Step
}

const changedQueue = "changed"

// changeScripter builds a ChangeScenario, whose program has a client on each of three nodes.
type changeScripter struct {
	*generator
	ChangeScenario
	first       int // client
	declaration Step
}

func (w *Workload) newChangeScripter(rnd *rand.Rand, declaration, change Step) *changeScripter {
	s := &changeScripter{generator: &generator{rnd: rnd}}
	s.Program, s.first = w.newProgram()
	s.Queue = changedQueue

	declaration.Op, declaration.Queue = DeclareQueue, changedQueue
	change.Op, change.Queue = ChangeQueue, changedQueue
	s.declaration, s.Before, s.Change = declaration, s.onAnyNode(declaration), s.onAnyNode(change)[0]
	s.Change.PauseMs = 10
	return s
}

func (s *changeScripter) onNode(node int, steps ...Step) []Step {
	steps = slices.Clone(steps)
	for i := range steps {
		steps[i].Client = s.first + node
	}
	return steps
}

func (s *changeScripter) onAnyNode(steps ...Step) []Step { return s.onNode(s.rnd.IntN(3), steps...) }

// afterChange adds steps that every node begins as soon as the latest command has returned.
func (s *changeScripter) afterChange(steps ...Step) {
	for _, node := range s.rnd.Perm(3) {
		for _, step := range s.onNode(node, steps...) {
			step.AfterChange, step.Async = true, true // a client of the faulty node must not delay the others
			s.After = append(s.After, step)
		}
	}
}

// rollOut declares the queue in both ways on every node, ends the old declaration, and tries both again.
func (s *changeScripter) rollOut() {
	changed, _ := s.declaration.Changed(s.Change)
	s.afterChange(changed, s.declaration)

	s.After = append(s.After, s.onAnyNode(Step{Op: FinishChange, Queue: changedQueue, AfterChange: true, PauseMs: pick(s.generator, 20, 500)})...)
	s.afterChange(changed, s.declaration)
}

// publishPriorities returns steps that publish messages of mixed priorities.
func (s *changeScripter) publishPriorities(steps int) (all []Step) {
	for range steps {
		all = append(all, publishWith(changedQueue, pick(s.generator, 1, 2), Message{Priority: s.randomPriority()}))
	}
	return s.onAnyNode(all...)
}

// ChangedPriorities changes x-max-priority of a backlog, of which clients have received the most urgent messages. A new
// leader must still know which those are, although their ranks have changed.
func (w *Workload) ChangedPriorities(rnd *rand.Rand) ChangeScenario {
	g := &generator{rnd: rnd}
	args := pick(g, Table{}, Table{}, Table{"x-queue-type": "quorum"})
	if g.chance(0.8) {
		args[MaxPriority] = g.sampleArgument(MaxPriority)
	}
	change := Step{Unset: []string{MaxPriority}}
	if highest := g.sampleArgument(MaxPriority); highest != args[MaxPriority] {
		change = Step{Args: Table{MaxPriority: highest}}
	}

	s := w.newChangeScripter(rnd, Step{Args: args}, change)
	receive := func() []Step {
		return s.onAnyNode(pick(g,
			[]Step{getFrom(changedQueue, 3, Hold)},
			[]Step{getFrom(changedQueue, 3, Hold), settleAll(Requeue)},
			[]Step{{Op: Qos, Count: 2}, consumeFrom(changedQueue, Hold), {Op: Cancel, PauseMs: 20}},
		)...)
	}
	s.Before = slices.Concat(s.Before, s.publishPriorities(10), receive(), receive())

	// A leader lowers its marks only after a while. Until then they cover all messages, whatever their ranks.
	s.Before = append(s.Before, s.onAnyNode(Step{Op: InspectQueue, Queue: changedQueue, PauseMs: pick(g, 0, 2000, 2000, 2000)})...)

	s.afterChange(getFrom(changedQueue, pick(g, 1, 2), pick(g, Hold, Ack)))
	s.After = slices.Concat(s.After, s.publishPriorities(3), receive())
	if g.chance(0.5) {
		s.afterChange(getFrom(changedQueue, 4, Ack))
	}
	return s.ChangeScenario
}

// ChangedSingleActive switches x-single-active-consumer on or off, while every node has a consumer.
func (w *Workload) ChangedSingleActive(rnd *rand.Rand) ChangeScenario {
	declaration, change := Step{}, Step{Args: Table{SingleActive: true}}
	if rnd.IntN(2) == 0 {
		declaration, change = change, Step{Unset: []string{SingleActive}}
	}
	s := w.newChangeScripter(rnd, declaration, change)

	// The oldest consumer soon has no credit. The others must take over if, and only if, the argument is off.
	prefetch := []int{pick(s.generator, 1, 1, 0), 0, 0}
	for i, node := range rnd.Perm(3) {
		settlement := pick(s.generator, Ack, Hold)
		if i == 0 {
			settlement = Hold
		}
		s.Before = append(s.Before, s.onNode(node, Step{Op: Qos, Count: prefetch[i]}, consumeFrom(changedQueue, settlement))...)
	}
	s.Before = append(s.Before, s.onAnyNode(publishTo(changedQueue, 6))...)

	if change.Args != nil {
		s.afterChange(publishTo(changedQueue, 3), settleAll(Ack), publishTo(changedQueue, 3))
	}
	s.afterChange(Step{Op: Cancel})
	s.After[len(s.After)-3].PauseMs = pick(s.generator, 1000, 6000)
	return s.ChangeScenario
}

// MadeDurable makes a transient queue durable while clients hold some of its messages, and publish more.
func (w *Workload) MadeDurable(rnd *rand.Rand) ChangeScenario {
	g := &generator{rnd: rnd}
	args := pick(g, Table{}, Table{}, Table{MaxPriority: 3})
	s := w.newChangeScripter(rnd, Step{Transient: true, Args: args}, Step{Durable: true, Args: pick(g, nil, nil, Table{"x-max-length": 1000})})
	s.Before = slices.Concat(s.Before, s.publishPriorities(5), s.onAnyNode(Step{Op: Qos, Count: 2}, consumeFrom(changedQueue, Ack, Hold)))

	// The model excuses a loss by a fault that is close to a declaration, because that may have created the queue anew.
	s.Before[len(s.Before)-1].PauseMs = 400
	for _, publish := range s.publishPriorities(4) {
		publish.Async, publish.PauseMs = true, pick(g, 0, 2, 10)
		s.After = append(s.After, publish)
	}
	s.afterChange(publishTo(changedQueue, 2))
	if g.chance(0.4) {
		s.After[len(s.After)-1].PauseMs = pick(g, 0, 4000)
		s.rollOut()
	}
	return s.ChangeScenario
}

// ChangedLimit sets or lifts a limit, and exceeds it through every node as soon as the command has returned.
func (w *Workload) ChangedLimit(rnd *rand.Rand) ChangeScenario {
	g := &generator{rnd: rnd}
	limit := pick(g, Table{"x-max-length": 2}, refusingAbove(2), Table{"x-message-ttl": 200})
	declaration, change := Step{}, Step{Args: limit}
	if g.chance(0.6) {
		declaration, change = change, Step{Unset: []string{"x-max-length", "x-message-ttl"}}
	}

	s := w.newChangeScripter(rnd, declaration, change)
	s.Before = append(s.Before, s.onAnyNode(publishTo(changedQueue, 1))...)
	s.afterChange(publishTo(changedQueue, 3))
	s.rollOut()
	return s.ChangeScenario
}

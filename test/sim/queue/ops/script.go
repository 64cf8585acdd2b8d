package ops

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
)

// ScriptMs is the time within which the steps of a Script begin.
const ScriptMs = 4000

// Script is a program that tests one promise of the manual with a short, exact sequence, which independent steps
// rarely produce. Its steps are asynchronous, so the scripts of a schedule keep their timing.
type Script struct {
	Program      int
	Queues       []string
	SetUp, Steps []Step
}

// Scripts returns a workload of n different scripts. Each moves its queues with the probability moveChance.
func Scripts(rnd *rand.Rand, n int, moveChance float64) (w *Workload, scripts []Script) {
	w = &Workload{QuietMs: 250}
	for program, i := range rnd.Perm(len(promises))[:n] {
		node := rnd.IntN(3)
		s := w.newScripter(rnd, program, func(r role) int { return node + int(r) })
		promises[i](s)
		if s.chance(moveChance) {
			s.addMoves()
		}
		scripts = append(scripts, s.finish())
	}
	return w, scripts
}

// role selects one of a script's clients. Consecutive roles use different nodes.
type role int

const (
	producer role = iota
	receiver
	otherReceiver
	operator
	worker // this and the next use transactions
	otherWorker
	roleCount
)

// scripter builds a Script. Until finish, the PauseMs of each step is its time since the start.
type scripter struct {
	*generator
	Script
	workload *Workload
	first    int // the client of the first role
}

func (w *Workload) newScripter(rnd *rand.Rand, program int, nodeOf func(role) int) *scripter {
	s := &scripter{generator: &generator{rnd: rnd}, Script: Script{Program: program}, workload: w, first: len(w.Clients)}
	for r := range roleCount {
		w.Clients = append(w.Clients, Client{Node: nodeOf(r), VHost: program, Transactional: r >= worker})
	}
	return s
}

// prepare adds steps to the set-up.
func (s *scripter) prepare(steps ...Step) {
	for _, step := range steps {
		step.Client = s.first + s.rnd.IntN(3) // spreads the queues over the groups
		s.SetUp = append(s.SetUp, step)
	}
}

// declare adds a queue with the union of some arguments to the set-up.
func (s *scripter) declare(queue string, parts ...Table) {
	args := Table{}
	for _, part := range parts {
		maps.Copy(args, part)
	}
	s.Queues = append(s.Queues, queue)
	s.prepare(Step{Op: DeclareQueue, Queue: queue, Args: args})
}

// at adds steps that a client performs without a pause, from the time ms.
func (s *scripter) at(ms int, r role, steps ...Step) {
	for _, step := range steps {
		step.Client, step.PauseMs, step.Async = s.first+int(r), ms, true
		s.Steps = append(s.Steps, step)
	}
}

// every repeats at from one time until another.
func (s *scripter) every(intervalMs, fromMs, toMs int, r role, steps ...Step) {
	for ms := fromMs; ms < toMs; ms += intervalMs {
		s.at(ms, r, steps...)
	}
}

// addMoves moves queues just before some of the steps.
func (s *scripter) addMoves() {
	for range pick(s.generator, 1, 2, 3) {
		ms := max(0, pick(s.generator, s.Steps...).PauseMs-s.rnd.IntN(40))
		s.at(ms, operator, Step{Op: MoveQueue, Queue: pick(s.generator, s.Queues[0], pick(s.generator, s.Queues...))})
	}
}

func (s *scripter) finish() Script {
	slices.SortStableFunc(s.Steps, func(a, b Step) int { return a.PauseMs - b.PauseMs })
	for i := len(s.Steps) - 1; i > 0; i-- {
		s.Steps[i].PauseMs -= s.Steps[i-1].PauseMs
	}
	return s.Script
}

// scriptBodyBytes is the size of the scripts' messages.
const scriptBodyBytes = 16

func publishTo(queue string, count int) Step { return publishWith(queue, count, Message{}) }

func publishWith(queue string, count int, m Message) Step {
	m.Bytes = cmp.Or(m.Bytes, scriptBodyBytes)
	return Step{Op: Publish, Key: queue, Count: count, Message: m}
}

func getFrom(queue string, count int, settlements ...Settlement) Step {
	return Step{Op: Get, Queue: queue, Count: count, Settlements: settlements}
}

func consumeFrom(queue string, settlements ...Settlement) Step {
	return Step{Op: Consume, Queue: queue, Settlements: settlements}
}

func settleAll(s Settlement) Step { return Step{Op: Settle, Settlements: []Settlement{s}} }

func refusingAbove(length int) Table {
	return Table{"x-max-length": length, "x-overflow": "reject-publish"}
}

func deadLetteringTo(queue string) Table {
	return Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

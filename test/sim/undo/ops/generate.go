package ops

import (
	"math/rand/v2"
	"slices"
)

const hourMs = 3_600_000

// generator builds one program. Each program uses a random subset of the features. Many then have no way to lose a
// message, so the model requires every one back.
type generator struct {
	rnd     *rand.Rand
	program Program
	steps   []Step

	mistakes []func()
	erases   bool
	overlap  float64 // the probability that a step does not delay the next
}

// Generate returns a program with an index, and its steps.
func Generate(rnd *rand.Rand, index int) (Program, []Step) {
	g := &generator{rnd: rnd}
	g.drawProgram()

	for range 2 + rnd.IntN(3) {
		g.addRound()
	}
	if g.erases && g.chance(0.15) {
		g.addRetention()
	}

	for i := range g.steps {
		g.steps[i].Program = index
	}
	return g.program, g.steps
}

func (g *generator) chance(p float64) bool { return g.rnd.Float64() < p }

func pick[T any](g *generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

func (g *generator) drawProgram() {
	p := &g.program
	p.Priorities, p.DeadLetters = g.chance(0.5), g.chance(0.3)
	p.ByKey = p.Priorities && g.chance(0.4)
	if g.chance(0.6) {
		p.Keeping, p.KeepMs = pick(g, ByArgument, ByPolicy), pick(g, hourMs, hourMs, hourMs, 2000)
	}
	g.erases, g.overlap = g.chance(0.4), pick(g, 0, 0.15, 0.5)

	// Destinations come first, so that an interrupted declaration leaves no source without one.
	if p.DeadLetters {
		p.Queues = append(p.Queues, Dead)
	}
	g.mistakes = []func(){g.addPurge, g.addQueueDeletion}
	g.allow(0.4, g.addMessageDeletion)
	if p.Keeping == "" { // otherwise its messages are kept as acknowledged ones
		g.allow(0.6, g.addTake)
	}

	// Only one policy applies to a queue. With dead letters, nothing but their absent destination gives messages up.
	switch {
	case p.DeadLetters:
		g.allow(0.4, g.addLimit)
		g.allow(0.6, g.addLettersWithoutDestination)
	case g.chance(0.25):
		g.allow(1, g.addFormerTTL)
	case g.chance(0.25):
		p.HasDeliveryLimit = true
		g.allow(1, g.addCrashingWorker)
	default:
		g.allow(0.6, g.addLimit)
	}
	g.allow(0.25, g.addVHostDeletion)
	g.allow(0.25, g.addDelayedMistake, Late)
	g.allow(0.2, g.addExpiry, Expiring)
	g.allow(0.2, g.addAutoDeletion, AutoDelete)

	p.Queues = append(p.Queues, First, Second)
	if g.chance(0.5) {
		p.Queues = append(p.Queues, Narrow)
	}
}

// allow gives the program a kind of mistake with a probability, and the queues that it needs.
func (g *generator) allow(p float64, mistake func(), queues ...string) {
	if g.chance(p) {
		g.mistakes = append(g.mistakes, mistake)
		g.program.Queues = append(g.program.Queues, queues...)
	}
}

func (g *generator) add(s Step) {
	s.Node = g.rnd.IntN(5)
	s.PauseMs += g.rnd.IntN(1 + pick(g, 0, 3, 15, 60))
	s.Async = s.Async || g.chance(g.overlap)
	g.steps = append(g.steps, s)
}

func (g *generator) workQueue() string { return pick(g, First, First, Second) }

func (g *generator) isPermanent() bool { return g.erases && g.chance(0.3) }

// addRound adds a mistake or a replay, and what an operator does next.
func (g *generator) addRound() {
	if g.program.Keeping != "" && g.chance(0.4) {
		g.addReplay()
		return
	}

	pick(g, g.mistakes...)()
	g.addInterlude()

	switch {
	case g.erases && g.chance(0.4):
		g.add(Step{Op: pick(g, Erase, Erase, EmptyTrash), Entry: pick(g, 0, 0, 1)})
		g.add(Step{Op: Undo, Again: true, Force: true})
	case g.chance(0.85):
		g.addUndo()
	}
	if g.chance(0.4) {
		g.addConsumer(g.workQueue())
	}
}

// addInterlude adds what happens before a mistake is noticed.
func (g *generator) addInterlude() {
	queue := g.workQueue()
	if g.chance(0.35) {
		g.add(Step{Op: MoveQueue, Queue: queue})
	}
	if g.chance(0.3) {
		g.addPublisher(queue)
	}
	if g.chance(0.3) {
		g.addConsumer(queue)
	}
	if g.chance(0.1) {
		g.add(Step{Op: MoveMessages, Queue: queue, ToQueue: map[string]string{First: Second, Second: First}[queue]})
	}
}

func (g *generator) addPublisher(queue string) {
	g.add(Step{Op: Publish, Queue: queue, Count: pick(g, 2, 5, 12, 30), Bytes: pick(g, 10, 10, 200, 3000), GapMs: pick(g, 0, 0, 0, 2)})
}

func (g *generator) addConsumer(queue string) {
	s := Step{Op: Consume, Queue: queue, Count: pick(g, 1, 4, 10, 40), Prefetch: pick(g, 1, 3, 20), LastsMs: pick(g, 30, 80, 250)}
	s.Settlement = pick(g, Ack, Ack, "")
	if g.program.DeadLetters && IsWorkQueue(queue) && g.chance(0.4) {
		s.Settlement = Reject
	}
	g.add(s)
}

// fill publishes to a work queue, and often lets a consumer take a part.
func (g *generator) fill() (queue string) {
	queue = g.workQueue()
	g.addPublisher(queue)
	if g.chance(0.35) {
		g.addConsumer(queue)
	}
	if g.chance(0.1) {
		g.add(Step{Op: MoveQueue, Queue: queue, Async: true})
	}
	return queue
}

// byClientOrOperator adds a removal that both can ask for. Only an operator can make it permanent.
func (g *generator) byClientOrOperator(s Step) {
	s.Permanent = g.isPermanent()
	s.ByClient = !s.Permanent && g.chance(0.5)
	g.add(s)
}

func (g *generator) addPurge() { g.byClientOrOperator(Step{Op: Purge, Queue: g.fill()}) }

func (g *generator) addMessageDeletion() {
	g.add(Step{Op: DeleteMessages, Queue: g.fill(), Permanent: g.isPermanent()})
}

func (g *generator) addQueueDeletion() {
	g.byClientOrOperator(Step{Op: DeleteQueue, Queue: g.fill(), IfUnused: g.chance(0.25), IfEmpty: g.chance(0.1)})
	g.maybeDeclare()
}

func (g *generator) addVHostDeletion() {
	g.fill()
	g.add(Step{Op: DeleteVHost, Permanent: g.isPermanent()})
	g.maybeDeclare()
}

// addDelayedMistake deletes the delayed exchange or its queue while messages wait.
func (g *generator) addDelayedMistake() {
	g.add(Step{Op: Publish, Queue: Delayed, Count: pick(g, 2, 8), Bytes: 20, DelayMs: pick(g, 50, 800, 1500)})
	if g.chance(0.6) {
		g.add(Step{Op: DeleteExchange, Queue: Delayed, Permanent: g.isPermanent()})
	} else {
		g.add(Step{Op: DeleteQueue, Queue: Late})
		g.add(Step{Op: Publish, Queue: First, Count: 1, Bytes: 10, PauseMs: 900})
	}
	g.maybeDeclare()
}

func (g *generator) addTake() {
	g.add(Step{Op: Take, Queue: g.fill(), Count: pick(g, 1, 4, 20), Permanent: g.isPermanent()})
}

func (g *generator) addLettersWithoutDestination() {
	queue := g.fill()
	g.add(Step{Op: DeleteQueue, Queue: Dead})
	g.add(Step{Op: Consume, Queue: queue, Settlement: Reject, Count: pick(g, 1, 4, 40), Prefetch: pick(g, 1, 20), LastsMs: 80})
	g.maybeDeclare()
}

func (g *generator) addFormerTTL() {
	queue := g.workQueue()
	g.add(Step{Op: TTL, Queue: queue, LastsMs: 200, Async: true})
	g.add(Step{Op: Publish, Queue: queue, Count: pick(g, 2, 12), Bytes: 10, PauseMs: 60})
	g.add(Step{Op: Publish, Queue: queue, Count: 2, Bytes: 10, PauseMs: TTLMs + 100})
}

func (g *generator) addCrashingWorker() {
	g.add(Step{Op: Consume, Queue: g.fill(), Prefetch: pick(g, 1, 3, 20), LastsMs: 30})
}

func (g *generator) addLimit() {
	g.add(Step{Op: Limit, Queue: g.fill(), Count: pick(g, 0, 0, 1, 4), LastsMs: pick(g, 20, 500), Permanent: g.isPermanent()})
	g.steps[len(g.steps)-1].Async = false
}

func (g *generator) addExpiry() {
	g.add(Step{Op: Declare})
	g.addPublisher(Expiring)
	g.add(Step{Op: Publish, Queue: Expiring, Count: 2, Bytes: 10, PauseMs: ExpiresMs + pick(g, -50, 1100)})
	g.maybeDeclare()
}

func (g *generator) addAutoDeletion() {
	g.add(Step{Op: Declare})
	g.addPublisher(AutoDelete)
	g.addConsumer(AutoDelete)
	g.maybeDeclare()
}

func (g *generator) maybeDeclare() {
	if g.chance(0.5) {
		g.add(Step{Op: Declare})
	}
}

// drawDestination returns the value of --to, which is often empty.
func (g *generator) drawDestination() string {
	if slices.Contains(g.program.Queues, Narrow) && g.chance(0.4) {
		return Narrow
	}
	return pick(g, "", "", "", First, Second)
}

func (g *generator) addUndo() {
	s := Step{Op: Undo, Entry: pick(g, 0, 0, 0, 1, 2), ToQueue: g.drawDestination()}
	g.addRecall(s)

	if g.chance(0.3) {
		g.add(Step{Op: Undo, Again: g.chance(0.7), ToQueue: pick(g, "", "", Second), Force: g.chance(0.5)})
	}
}

func (g *generator) addReplay() {
	queue := g.workQueue()
	for range pick(g, 1, 2) {
		g.addPublisher(queue)
		g.add(Step{Op: Consume, Queue: queue, Settlement: Ack, Count: pick(g, 4, 10, 40), Prefetch: pick(g, 1, 3, 20), LastsMs: 150})
	}
	g.addInterlude()

	g.addRecall(Step{Op: Replay, Queue: queue, ToQueue: g.drawDestination(), SinceMs: pick(g, 200, 400, 60_000, 60_000), UntilMs: pick(g, 0, 0, 150)})
}

// addRecall adds an undo or a replay, and sometimes a step that interrupts it.
func (g *generator) addRecall(s Step) {
	isSlow := s.ToQueue == Narrow
	isInterrupted := isSlow || g.chance(0.25)
	s.Force, s.Async = isSlow || g.chance(0.3), isInterrupted
	g.add(s)
	if !isInterrupted {
		return
	}

	queue := s.ToQueue
	if queue == "" {
		queue = g.workQueue()
	}
	switch n := g.rnd.IntN(6); {
	case n == 0:
		g.add(Step{Op: DeleteQueue, Queue: queue, Permanent: g.isPermanent()})
		g.maybeDeclare()
	case n == 1:
		g.add(Step{Op: Purge, Queue: queue})
	case n == 2:
		g.add(Step{Op: MoveQueue, Queue: pick(g, queue, g.workQueue())})
	case n == 3 && g.erases:
		g.add(Step{Op: Erase, Again: true})
	default:
		g.addConsumer(queue)
	}
}

// addRetention lets the entries expire, or turns the trash off, and then tries to undo one.
func (g *generator) addRetention() {
	g.addPurge()
	g.add(Step{Op: Retain, RetentionMs: pick(g, 0, 1000), LastsMs: pick(g, 100, 3500)})

	retain := g.steps[len(g.steps)-1]
	g.add(Step{Op: Undo, Again: g.chance(0.5), PauseMs: pick(g, 0, retain.LastsMs)})
}

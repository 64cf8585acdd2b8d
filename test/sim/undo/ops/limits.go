package ops

import "math/rand/v2"

// EntriesKept is how many entries of the trash a queue has, as documented in docs/operate/undo.md.
const EntriesKept = 64

const (
	// unmergedAcks is up to how many times of acknowledgements a queue merges none.
	unmergedAcks = 256
	// After letterWaitMs, a queue gives up all but waitingLetters of its dead letters; see docs/develop/guarantees.md.
	waitingLetters, letterWaitMs = 512, 60_000
)

// LimitScripts is the number of programs that AtLimit has.
const LimitScripts = 4

// AtLimit returns a program that exceeds one limit of the trash, of the kept acknowledgements or of the waiting dead letters, and its steps.
func AtLimit(rnd *rand.Rand, index, script int) (Program, []Step) {
	g := &generator{rnd: rnd, program: Program{Queues: []string{First, Second}}}
	[LimitScripts]func(){g.addManyPurges, g.addManyPolicies, g.addManyAcks, g.addLettersWithoutRoom}[script]()

	for i := range g.steps {
		g.steps[i].Program = index
	}
	return g.program, g.steps
}

// addManyPurges adds small purges, which must not displace an older and larger one.
func (g *generator) addManyPurges() {
	for i := range EntriesKept + 3 {
		count := 1
		if i == 0 {
			count = 5
		}
		g.add(Step{Op: Publish, Queue: First, Count: count, Bytes: 10})
		g.add(Step{Op: Purge, Queue: First, ByClient: true})
	}
}

// addManyPolicies makes the metadata forget the policy that has dropped messages. These must still be kept.
func (g *generator) addManyPolicies() {
	g.add(Step{Op: Publish, Queue: First, Count: 5, Bytes: 10})
	g.add(Step{Op: Limit, Queue: First, LastsMs: 500})

	for range EntriesKept + 1 {
		g.add(Step{Op: Limit, Queue: Second, Count: 100})
	}
}

// addManyAcks acknowledges at so many times that the queue merges some, and replays a part of them.
func (g *generator) addManyAcks() {
	const count = unmergedAcks + 40
	g.program.Keeping, g.program.KeepMs = ByArgument, hourMs

	g.add(Step{Op: Publish, Queue: First, Count: count, Bytes: 10})
	g.add(Step{Op: Consume, Queue: First, Settlement: Ack, Count: count, Prefetch: 1, LastsMs: 30})
	g.add(Step{Op: Replay, Queue: First, ToQueue: Second, SinceMs: pick(g, 200, 400), UntilMs: pick(g, 0, 100)})
}

// addLettersWithoutRoom lets more dead letters wait for a full queue than may do so for good.
func (g *generator) addLettersWithoutRoom() {
	const count = waitingLetters + 10
	g.program.Queues, g.program.DeadLetters, g.program.IsDeadFull = []string{Dead, First, Second}, true, true

	g.add(Step{Op: Publish, Queue: First, Count: count, Bytes: 10})
	g.add(Step{Op: Consume, Queue: First, Settlement: Reject, Count: count, Prefetch: 100, LastsMs: 100})
	g.steps = append(g.steps, Step{Op: Undo, ToQueue: pick(g, "", Second), PauseMs: letterWaitMs + 3000})
}

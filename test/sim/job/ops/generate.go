package ops

import (
	"math/rand/v2"
	"slices"
)

func pick[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// Generate returns a program and its steps.
func Generate(r *rand.Rand, program int) (Program, []Step) {
	p := Program{Concurrency: pick(r, 0, 1, 1, 2, 3), HasTimeout: r.IntN(4) == 0, HasExchange: r.IntN(4) == 0}

	steps := make([]Step, 15+r.IntN(20))
	for i := range steps {
		s := &steps[i]
		*s = drawStep(r)
		s.Program, s.Node, s.PauseMs = program, r.IntN(3), pick(r, 0, 0, 5, 200, 700, 2000)
	}

	p.HasCron, p.KeepsAcks = r.IntN(2) == 0, r.IntN(3) == 0
	if p.KeepsAcks {
		steps = slices.Insert(steps, len(steps)/2+r.IntN(len(steps)/2), Step{Op: Replay, Program: program, Node: r.IntN(3), Async: true})
	}
	return p, steps
}

func drawStep(r *rand.Rand) Step {
	delayMs := pick(r, 1, 30, 600, 2500, 8000)
	switch r.IntN(16) {
	case 0, 1:
		return Step{Op: Submit, Key: pick(r, "ann", "ann", "bob"), Count: pick(r, 2, 6, 15)}
	case 2, 3:
		return Step{Op: Submit, Key: Guest, Count: 1}
	case 4:
		return Step{Op: Submit, Key: pick(r, "", "ann"), Count: pick(r, 1, 4), DelayMs: delayMs}
	case 5:
		return Step{Op: Submit, Key: pick(r, "", "ann"), Count: pick(r, 1, 4), TTLMs: pick(r, 100, 1000, 4000)}
	case 6, 7:
		return Step{Op: Schedule, ID: pick(r, "a", "a", "b"), DelayMs: delayMs}
	case 8, 9:
		return Step{Op: Recur, ID: Clock}
	case 10:
		return Step{Op: Cancel, ID: pick(r, "a", "a", "b", Clock)}
	case 11:
		return pick(r, Step{Op: Move}, Step{Op: Submit, Key: Guest, Count: 1})
	}
	return Step{Op: Work, Async: true, Count: pick(r, 2, 6, 12), HoldMs: pick(r, 0, 400, 400, 2500), Fails: r.IntN(5) == 0, Reports: r.IntN(2) == 0}
}

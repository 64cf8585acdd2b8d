package ops

import "math/rand/v2"

// Trim is what becomes of the messages that a policy has trimmed from the side stream of a Rejoin step.
type Trim string

// The values of Trim. With the empty one, there is no policy.
const (
	PutBack  Trim = "put_back" // an undo returns them to the side stream
	Appended Trim = "appended" // an undo appends them to the program's stream
	// Diverted is like Appended, after an undo whose destination is deleted GapMs after its start.
	Diverted Trim = "diverted"
	Erased   Trim = "erased"
)

// Rejoins returns Rejoin steps for some of the programs. They cause no delay.
func Rejoins(rnd *rand.Rand, programs int) (steps []Step) {
	g := generator{rnd}
	for program := range programs {
		for range pick(g, 0, 0, 1, 2) {
			steps = append(steps, Step{
				Op: Rejoin, Program: program, Node: rnd.IntN(5), Async: true, Route: Direct,
				Count: pick(g, 3, 6, 12), Bytes: pick(g, 20, 300, 9000), GapMs: rnd.IntN(6),
				Trim: pick(g, "", PutBack, Appended, Diverted, Diverted, Erased),
			})
		}
	}
	return steps
}

package tuning

import "math/rand/v2"

// Limits are sizes that a test makes small, so that little traffic reaches the code
// that handles their overflow. A field that is 0 has its production value.
type Limits struct {
	// BodyMemoryBytes is the memory for message bodies on a node. Least: 1.
	BodyMemoryBytes int
}

// Draw returns limits of which each has its production value about half of the time,
// and otherwise a small legal value.
func Draw(rnd *rand.Rand) (l Limits) {
	if rnd.IntN(2) == 0 {
		l.BodyMemoryBytes = 1 + rnd.IntN(64<<10)
	}
	return l
}

package search

import (
	"slices"
	"time"
)

// Shrink minimizes a failing list of steps by delta debugging: it tries to remove chunks of half the steps,
// then of a quarter, down to single steps. It returns when no single step can be removed, or when the
// wall-clock budget is spent. It assumes that fails(steps) is true, and does not modify steps.
func Shrink[S any](steps []S, fails func([]S) bool, budget time.Duration) []S {
	deadline := time.Now().Add(budget)
	for size := (len(steps) + 1) / 2; len(steps) > 0; {
		previousLen := len(steps)
		// Remove chunks from the end first, because later steps depend on earlier ones.
		for end := len(steps); end > 0; end -= size {
			if !time.Now().Before(deadline) {
				return steps
			}
			if rest := slices.Concat(steps[:max(0, end-size)], steps[end:]); fails(rest) {
				steps = rest
			}
		}
		if size == 1 && len(steps) == previousLen {
			break
		}
		size = (min(size, len(steps)) + 1) / 2
	}
	return steps
}

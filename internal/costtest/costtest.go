// Package costtest checks that the cost of an operation does not grow with the state around it.
package costtest

import (
	"testing"
	"time"
)

const (
	// smallRuns is the number of small runs that together have the size of the large run. If the work is
	// quadratic, the large run takes this many times longer than all small runs together.
	smallRuns = 32
	// ratioMax is how many times longer the large run may take. It allows for cache effects and logarithmic
	// factors.
	ratioMax = 5
	// attempts is how many measurements must exceed ratioMax before the test fails.
	attempts = 4
)

// Linear fails the test if one run of size n takes much longer than several small runs of the same total
// size. prepare sets up a run of the given size, and returns the work to be timed. For linear work both
// measurements take about equally long, so a busy machine slows them equally.
func Linear(t testing.TB, n int, prepare func(n int) (work func())) {
	t.Helper()
	var small, large time.Duration
	for range attempts {
		small = 0
		for range smallRuns {
			small += timeRun(prepare(n / smallRuns))
		}
		if large = timeRun(prepare(n)); large <= ratioMax*small {
			t.Logf("one run of %d took %v, and %d runs of %d took %v", n, large, smallRuns, n/smallRuns, small)
			return
		}
	}
	t.Errorf("one run of %d took %v, but %d runs of %d only %v", n, large, smallRuns, n/smallRuns, small)
}

func timeRun(work func()) time.Duration {
	start := time.Now()
	work()
	return time.Since(start)
}

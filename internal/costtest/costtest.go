// Package costtest checks that the cost of an operation does not grow with the state around it.
package costtest

import (
	"testing"
	"time"
)

const (
	// smallRuns is the number of small runs that make up the large one. Quadratic work takes this many times
	// longer in one run.
	smallRuns = 32
	// ratioMax allows for cache effects and logarithmic factors.
	ratioMax = 5
	// attempts is how often the ratio must be exceeded for a failure.
	attempts = 4
)

// Linear fails the test if work of size n takes much longer than the same amount in small runs. prepare sets
// up a run of the given size, and returns the work to be timed. For linear work both sides take about equally
// long, so a busy machine slows them equally.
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

// Package simtime runs tests in simulated time.
package simtime

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/elapsed"
)

// Test runs f in a bubble of testing/synctest. The process uses one thread meanwhile, because the race
// detector of Go 1.26 aborts when two threads use the timers of a bubble at once (golang/go #78156).
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	elapsed.Inject(elapsed.Simulation{IsActive: Active, Suspensions: elapsed.SimulatedSuspensions})

	bubbles.enter()
	defer bubbles.leave()
	synctest.Test(t, f)
}

// Active reports whether the caller runs in simulated time, which starts in the year 2000.
func Active() bool { return time.Now().Year() < 2020 }

var bubbles bubbleCount

// bubbleCount keeps GOMAXPROCS at 1 while any bubble runs.
type bubbleCount struct {
	mu         sync.Mutex
	running    int
	savedProcs int
}

func (b *bubbleCount) enter() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running++; b.running == 1 {
		b.savedProcs = runtime.GOMAXPROCS(1)
	}
}

func (b *bubbleCount) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running--; b.running == 0 {
		runtime.GOMAXPROCS(b.savedProcs)
	}
}

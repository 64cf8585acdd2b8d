package elapsed

import (
	"sync/atomic"
	"time"
)

// Simulation replaces the machine's clocks for the goroutines that run in it.
type Simulation struct {
	IsActive    func() bool          // whether the caller runs in it
	Suspensions func() time.Duration // the total time for which the caller was suspended
}

var simulation atomic.Pointer[Simulation]

// Inject is for tests, before their simulated time begins. Only the first call in a process has an effect.
func Inject(s Simulation) { simulation.CompareAndSwap(nil, &s) }

// activeSimulation returns nil if the caller runs in real time.
func activeSimulation() *Simulation {
	if s := simulation.Load(); s != nil && s.IsActive() {
		return s
	}
	return nil
}

// simulated holds the jumps that tests have added to simulated time.
var simulated struct{ suspended, stepped atomic.Int64 }

// SimulateSuspension is for tests in simulated time: d passes at once, unnoticed by package time. It affects all
// bubbles, so the test must not be parallel.
func SimulateSuspension(d time.Duration) { simulated.suspended.Add(int64(d)) }

// SimulatedSuspensions returns the sum of the calls of SimulateSuspension.
func SimulatedSuspensions() time.Duration { return time.Duration(simulated.suspended.Load()) }

// SimulateStep is like SimulateSuspension for a forward step of the wall clock.
func SimulateStep(d time.Duration) { simulated.stepped.Add(int64(d)) }

// simulatedNow relies on the wall clock of simulated time, which never stops or steps.
func simulatedNow() Instant {
	passed := time.Duration(time.Now().UnixNano() + simulated.suspended.Load())
	return Instant{passed, time.Duration(simulated.stepped.Load())}
}

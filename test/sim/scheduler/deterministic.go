//go:build deterministic

package scheduler

import (
	"runtime"
	"time"

	"warren/internal/elapsed"
)

const deterministic = true

type process = runtime.SimProcess

func start(seed uint64, shuffledTurns int) {
	// The runtime of test/sim/overlay gives each simulated process a monotonic clock of its own.
	elapsed.Inject(elapsed.Simulation{
		IsActive:    runtime.Simulated,
		Suspensions: func() time.Duration { return time.Duration(runtime.SimSuspended()) },
	})
	runtime.SimStart(seed, shuffledTurns)
}

func setProcess(p *process) (previous *process) { return runtime.SimSetProcess(p) }

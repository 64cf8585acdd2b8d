package server

import (
	"context"
	"os"
	"runtime"
	"time"

	"warren/internal/tick"
)

// While a P is idle, Go wakes another thread for each goroutine that becomes runnable, and that thread
// usually finds the work already done. A single message wakes about a dozen goroutines in sequence, so a
// lightly loaded node spends most of its CPU time on such wake-ups. It therefore runs with GOMAXPROCS=1 until
// the load rises.

const (
	// The intervals at which a busy and an idle node sample their CPU load.
	busySampleInterval, idleSampleInterval = tick.Base, time.Second
	// loadIdle is the load, in CPUs, below which a node is idle.
	loadIdle = 0.05
	// A node uses one processor below loadLow, and all above loadHigh.
	loadLow, loadHigh = 0.55, 0.8
	// lowLoadDelay is how long the load must stay low before the switch to one processor.
	lowLoadDelay = 2 * time.Second
)

// procsTuner decides how many processors a node uses.
type procsTuner struct {
	singleProcessor bool
	lowSince        time.Time // zero unless the load is low
}

// recordLoad records a load sample and reports whether one processor is enough.
func (p *procsTuner) recordLoad(load float64, now time.Time) (useOne bool) {
	switch {
	case load > loadHigh:
		p.singleProcessor, p.lowSince = false, time.Time{}
	case load > loadLow:
		p.lowSince = time.Time{}
	case p.lowSince.IsZero():
		p.lowSince = now
	case now.Sub(p.lowSince) >= lowLoadDelay:
		p.singleProcessor = true
	}
	return p.singleProcessor
}

// watchLoad samples the CPU load until ctx ends. It updates sampler, and adjusts GOMAXPROCS unless
// the environment sets it.
func watchLoad(ctx context.Context, sampler *scarcitySampler) {
	tunes := os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) > 1
	p, usingOne := procsTuner{}, false
	prevCPU, prevTime := processorTime(), time.Now()
	timer := time.NewTimer(busySampleInterval)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		cpu, now := processorTime(), time.Now()
		load := (cpu - prevCPU).Seconds() / now.Sub(prevTime).Seconds()
		sampler.sample(load, now.Sub(prevTime))
		prevCPU, prevTime = cpu, now
		if want := tunes && p.recordLoad(load, now); want != usingOne {
			if usingOne = want; usingOne {
				runtime.GOMAXPROCS(1)
			} else {
				runtime.SetDefaultGOMAXPROCS()
			}
		}
		if load < loadIdle {
			timer.Reset(tick.RoundDown(idleSampleInterval))
		} else {
			timer.Reset(tick.Until(busySampleInterval))
		}
	}
}

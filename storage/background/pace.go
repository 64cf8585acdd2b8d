package background

import (
	"sync"
	"time"
)

// The rates are in steps per second.
const (
	slowestRate = 16
	initialRate = 32
	fastestRate = 2048
	// rateGain is how much each undisturbed step adds. The rate then doubles in about a second and a half.
	rateGain = 0.5
)

const (
	// idleAfter is the gap between two steps after which the rate starts anew. The disk's other load may have changed.
	idleAfter = time.Second
	// lateCredit is how much of a late step's delay the next ones make up for. Sleeps are longer than requested.
	lateCredit = 2 * time.Millisecond
	// extraStepsMax limits the steps that follow each other without a pause.
	extraStepsMax = 8
)

// pace spaces the steps of one sort of work. Neither the time of a step nor its size tells what it costs the log: a disk
// may cache writes, have a quota, or discard blocks later. The rate therefore follows the log's own latency.
type pace struct {
	mu         sync.Mutex
	rate       float64
	lastAt     time.Time // of the last step, which may be in the future
	nextAt     time.Time // when the next step may begin
	slowWrites uint64    // logLatency.slowCount at the last step
	extraSteps float64   // see allowExtra
}

// allowExtra permits steps in addition to the rate, for work that arrives while earlier work is being done. The work thus
// keeps up with any publisher, and slows it down if the disk is the limit.
func (p *pace) allowExtra(steps float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.extraSteps = min(p.extraSteps+steps, extraStepsMax)
}

// reserve returns how long the caller must wait before it takes the given number of steps.
func (p *pace) reserve(steps, rateMin float64, slowWrites uint64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()

	switch {
	case now.Sub(p.lastAt) > idleAfter:
		p.rate, p.extraSteps = initialRate, 0
	case slowWrites != p.slowWrites:
		p.rate = max(p.rate/2, slowestRate)
	default:
		p.rate = min(p.rate+rateGain*steps, fastestRate)
	}
	p.slowWrites, p.lastAt = slowWrites, now

	if p.extraSteps >= steps {
		p.extraSteps -= steps
		return 0
	}

	beginAt := p.nextAt
	if earliest := now.Add(-lateCredit); beginAt.Before(earliest) {
		beginAt = earliest
	}
	p.lastAt = beginAt
	p.nextAt = beginAt.Add(time.Duration(steps / max(p.rate, rateMin) * float64(time.Second)))
	return beginAt.Sub(now)
}

package streamclient

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// RateMin is the minimum rate that the readers of one node share, in bytes per second.
	RateMin = 16 << 20
	// adjustPeriod is the minimum time between two adjustments of the rate.
	adjustPeriod = 100 * time.Millisecond
	// rateGrowth multiplies the rate after each period without contention. Contention halves it.
	rateGrowth = 1.25
	// idleReset is the time without a read after which the limit is lifted.
	idleReset = 5 * time.Second
	// burstWindow is how much unused time may accumulate as a burst allowance, so that late timers do not
	// lower the rate.
	burstWindow = 20 * time.Millisecond
	// delayMax bounds one wait. Readers that are cancelled while they wait would otherwise leave a debt
	// that grows without limit.
	delayMax = time.Second
)

// Pacer limits the total rate of a node's readers of old data while publishers wait for a CPU. Such a reader
// is limited only by the CPU, so a few of them would starve the publishers. Readers report their bytes and
// get a delay. A Pacer has no goroutine, and is safe for concurrent use.
type Pacer struct {
	isContended func() bool
	waits       atomic.Uint64

	mu          sync.Mutex
	rate        float64   // bytes per second; 0 is unlimited
	nextReadAt  time.Time // the time at which all reads so far are within the rate
	periodStart time.Time
	bytes       int // read in this period
}

// NewPacer returns a Pacer without a limit. contended reports whether publishers have waited for a CPU
// since its last call, and is never called concurrently.
func NewPacer(contended func() bool) *Pacer { return &Pacer{isContended: contended} }

// Waits returns how many reads have waited.
func (p *Pacer) Waits() uint64 { return p.waits.Load() }

// Charge records a read, and returns the time that the reader must wait before its next one.
func (p *Pacer) Charge(bytes int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if elapsed := now.Sub(p.periodStart); elapsed >= adjustPeriod {
		p.adjustRate(elapsed)
		p.periodStart, p.bytes = now, 0
	}
	p.bytes += bytes
	if p.rate == 0 {
		return 0
	}
	if earliest := now.Add(-burstWindow); p.nextReadAt.Before(earliest) {
		p.nextReadAt = earliest
	}
	p.nextReadAt = p.nextReadAt.Add(time.Duration(float64(bytes) / p.rate * float64(time.Second)))
	if latest := now.Add(delayMax); p.nextReadAt.After(latest) {
		p.nextReadAt = latest
	}
	return max(0, p.nextReadAt.Sub(now))
}

// adjustRate sets the rate for the next period, based on the period that has just ended.
func (p *Pacer) adjustRate(elapsed time.Duration) {
	contended, usedRate := p.isContended(), float64(p.bytes)/elapsed.Seconds()
	switch {
	case elapsed > idleReset:
		p.rate = 0
	case contended && p.rate == 0:
		p.rate = max(RateMin, usedRate/2)
	case contended:
		p.rate = max(RateMin, min(p.rate, usedRate)/2)
	case p.rate > 4*max(usedRate, RateMin): // the readers no longer reach the limit
		p.rate = 0
	default:
		p.rate *= rateGrowth
	}
}

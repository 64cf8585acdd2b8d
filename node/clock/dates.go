package clock

import (
	"sync"
	"time"
)

// dates remembers which dates a node has given to messages, so that those of a clock that was ahead can be corrected.
type dates struct {
	mu    sync.Mutex
	since time.Duration // the Unix time that the latest bound has had after its last jump
	// The dates before the last jump backwards.
	formerFrom, formerTo time.Duration
}

// follow must be called for each change of the state. passed is the time since Clock.origin.
func (d *dates) follow(old, next *state, passed time.Duration) {
	jump := next.time.to - old.time.to
	if next.basis == basisNone || old.basis != basisNone && jump.Abs() <= Tolerance {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if old.basis != basisNone && jump < 0 {
		d.formerFrom, d.formerTo = d.since, passed+old.time.to
	}
	d.since = passed + next.time.to
}

// DatedAhead returns the dates that this node may have given to messages, if some of them lie in the future.
func (c *Clock) DatedAhead() (fromMs, toMs int64, found bool) {
	r := c.read()
	earliest, latest := r.now()

	c.dates.mu.Lock()
	defer c.dates.mu.Unlock()
	switch {
	case !r.isChecked:
	case r.status().Spread > 0:
		return c.dates.since.Milliseconds(), latest.Milliseconds(), true
	case c.dates.formerTo > earliest+Tolerance:
		return c.dates.formerFrom.Milliseconds(), c.dates.formerTo.Milliseconds(), true
	}
	return 0, 0, false
}

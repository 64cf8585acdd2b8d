package elapsed

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// compareInterval is how far the monotonic clock may advance before it is compared with the other clocks again,
	// which takes a system call. A suspension cannot hide in it: the kernel stops processes first and its clocks
	// last, and needs milliseconds for the devices in between.
	compareInterval = 100 * time.Microsecond
	// minJump is the least gain of another clock that counts. It exceeds the coarsest resolution, 15.6 ms on
	// Windows, and is within the margin that leases leave for clock drift.
	minJump = 20 * time.Millisecond
	// origin is the monotonic clock's reading at the start of the process.
	origin = 10 * 365 * 24 * time.Hour
)

var (
	start   = time.Now()
	machine = clock{
		monotonic: func() time.Duration { return origin + time.Since(start) },
		system:    reference{read: readSystemClock},
		wall:      reference{read: func() time.Duration { return time.Duration(time.Now().UnixNano()) }},
	}
)

// clock is the monotonic clock, corrected by what two other clocks have gained on it.
type clock struct {
	monotonic func() time.Duration

	comparedAt atomic.Int64 // the monotonic clock before the last comparison; stored after its results
	suspended  atomic.Int64
	stepped    atomic.Int64

	mu     sync.Mutex
	system reference // counts suspensions
	wall   reference // counts suspensions and steps
}

func (c *clock) now() Instant {
	now, compared := c.readMonotonic()
	if !compared {
		if activeSimulation() != nil {
			return simulatedNow()
		}
		now = c.compare()
	}
	return Instant{now + time.Duration(c.suspended.Load()), time.Duration(c.stepped.Load())}
}

func (c *clock) suspendedTotal() time.Duration {
	if s := activeSimulation(); s != nil {
		return s.Suspensions()
	}
	c.now()
	return time.Duration(c.suspended.Load())
}

// readMonotonic reads the monotonic clock, and reports whether the last comparison is recent.
func (c *clock) readMonotonic() (now time.Duration, compared bool) {
	comparedAt := time.Duration(c.comparedAt.Load())
	now = c.monotonic()
	return now, comparedAt <= now && now < comparedAt+compareInterval
}

// compare adds what the other clocks have gained since the last comparison, and returns the monotonic clock.
func (c *clock) compare() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		before, compared := c.readMonotonic()
		if compared {
			return before
		}

		system, wall := c.system.read(), c.wall.read()
		after := c.monotonic()

		// If the thread was interrupted, the readings are not from one moment, and their differences mean nothing.
		if after-before > minJump/4 {
			continue
		}

		suspended := c.system.gain(system - after)
		stepped := max(c.wall.gain(wall-after)-suspended, 0)
		c.suspended.Add(int64(suspended))
		c.stepped.Add(int64(stepped))
		c.comparedAt.Store(int64(before))
		return after
	}
}

// reference is a clock that the monotonic clock is compared with.
type reference struct {
	read     func() time.Duration
	lead     time.Duration // over the monotonic clock, at the last comparison
	hasValue bool
}

// gain records the clock's lead over the monotonic clock, and returns by how much it has jumped forward.
func (r *reference) gain(lead time.Duration) time.Duration {
	gain, hadValue := lead-r.lead, r.hasValue
	r.lead, r.hasValue = lead, true
	if !hadValue || gain < minJump {
		return 0
	}
	return gain
}

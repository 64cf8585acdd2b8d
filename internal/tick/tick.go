// Package tick schedules periodic work at multiples of its interval, so that an idle process wakes once for all of it.
// Waking costs more CPU time than most periodic tasks do.
//
// The multiples are those of the wall clock, so a node's peers also tend to send while it is awake. Nothing depends on
// that: however the clock is set, a wait lasts for at most its interval.
package tick

import (
	"context"
	"time"
)

// Base is the interval at which an idle node wakes. Other intervals should be multiples of it.
const Base = 250 * time.Millisecond

// Next returns the first tick of an interval after t. It keeps the monotonic reading of t.
func Next(t time.Time, interval time.Duration) time.Time {
	return t.Add(interval - t.Sub(t.Truncate(interval)))
}

// Until returns the time until the next tick of an interval.
func Until(interval time.Duration) time.Duration { return time.Until(Next(time.Now(), interval)) }

// UntilTurn is like Until, for ticks that are later by a part of the interval, from 0 to 1. Nodes with different parts
// take turns, as far as their clocks agree.
func UntilTurn(interval time.Duration, part float64) time.Duration {
	now := time.Now()
	shift := time.Duration(part * float64(interval)).Truncate(Base)
	return Next(now.Add(-shift), interval).Add(shift).Sub(now)
}

// After is like time.After for the next tick of an interval. A loop that also handles other events must keep the
// channel until it fires, or it misses a tick at which it is busy.
func After(interval time.Duration) <-chan time.Time { return time.After(Until(interval)) }

// Wait sleeps until the next tick of an interval. It returns false if ctx is done first.
func Wait(ctx context.Context, interval time.Duration) bool {
	select {
	case <-After(interval):
		return true
	case <-ctx.Done():
		return false
	}
}

// RoundDown shortens a wait so that it ends at a tick of Base, unless it is shorter than Base.
func RoundDown(wait time.Duration) time.Duration {
	if wait < Base {
		return wait
	}
	now := time.Now()
	return Next(now.Add(wait-Base), Base).Sub(now)
}

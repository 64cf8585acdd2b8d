// Package testwait polls for conditions in tests. It works on the real clock and under testing/synctest.
package testwait

import (
	"testing"
	"time"
)

// For checks ok every millisecond until it returns true, and fails the test after a minute.
func For(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Poller{Interval: time.Millisecond, Timeout: time.Minute}.For(t, what, ok)
}

// Poller polls conditions that are too expensive or too slow for the function For.
type Poller struct {
	Interval, Timeout time.Duration
}

// For waits until ok returns true, and fails the test after the timeout.
func (p Poller) For(t testing.TB, what string, ok func() bool) {
	t.Helper()
	if !p.Poll(ok) {
		t.Fatalf("timed out after %v waiting for %s", p.Timeout, what)
	}
}

// Poll reports whether ok returned true before the timeout. It calls ok once more after the timeout has passed,
// so a stalled process does not fail on an old result.
func (p Poller) Poll(ok func() bool) bool {
	tick := time.NewTicker(p.Interval)
	defer tick.Stop()
	for deadline := time.Now().Add(p.Timeout); ; <-tick.C {
		expired := time.Now().After(deadline)
		if done := ok(); done || expired {
			return done
		}
	}
}

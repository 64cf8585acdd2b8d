package links

import (
	"testing"
	"time"

	"warren/bridge"
	"warren/internal/simtime"
)

func TestFailingSinceSpansFailuresWithoutProgress(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var s status
		failAfter := func(d time.Duration, forwarded uint64) time.Duration {
			s.beginAttempt()
			s.applyProgress(func(p *bridge.Progress) { p.Running, p.Forwarded = true, p.Forwarded+forwarded })
			time.Sleep(d)
			s.endAttempt("refused", true)
			return time.Since(s.snapshot().FailingSince)
		}
		failAfter(time.Second, 0)
		if d := failAfter(5*time.Second, 0); d != 5*time.Second {
			t.Errorf("after two failures in a row, failing for %v, want 5s", d)
		}
		if d := failAfter(time.Second, 1); d != 0 {
			t.Errorf("after a forwarded message, failing for %v, want 0", d)
		}
		if d := failAfter(recoveredAfter, 0); d != 0 {
			t.Errorf("after a long run, failing for %v, want 0", d)
		}
	})
}

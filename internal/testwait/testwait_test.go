package testwait

import (
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestPollEndsWithConditionOrTimeout(t *testing.T) {
	for _, tt := range []struct {
		trueAfter, wantElapsed time.Duration
		want                   bool
	}{
		{0, 0, true},
		{3 * time.Second, 3 * time.Second, true},
		{time.Hour, 11 * time.Second, false},
	} {
		simtime.Test(t, func(t *testing.T) {
			start := time.Now()
			got := Poller{Interval: time.Second, Timeout: 10 * time.Second}.Poll(func() bool { return time.Since(start) >= tt.trueAfter })
			if elapsed := time.Since(start); got != tt.want || elapsed != tt.wantElapsed {
				t.Errorf("%+v: got %v after %v", tt, got, elapsed)
			}
		})
	}
}

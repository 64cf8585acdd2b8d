package raftgroup

import (
	"testing"
	"time"
)

func TestStallIsTimedFromTheLastProgress(t *testing.T) {
	var clock stallClock
	for second, step := range []struct {
		position entryID
		waits    bool
		want     time.Duration
	}{
		{entryID{5, 2}, false, 0},
		{entryID{5, 2}, true, 0}, // the idle time does not count
		{entryID{5, 2}, true, time.Second},
		{entryID{5, 2}, true, 2 * time.Second},
		{entryID{6, 2}, true, 0}, // a busy leader always waits
		{entryID{6, 3}, true, 0},
		{entryID{6, 3}, false, 0},
	} {
		got := clock.observe(time.Unix(int64(second), 0), step.position, step.waits)
		if got != step.want {
			t.Errorf("second %d: stalled for %v, want %v", second, got, step.want)
		}
	}
}

package report

import (
	"testing"
	"time"
)

func TestOnlyLastingLoadSaturatesGroup(t *testing.T) {
	var tracker progressTracker
	for _, phase := range []struct {
		name                     string
		observations, busyOfFour int
		want                     bool
	}{
		{"a burst", 15, 4, false},
		{"a moderate load", 100, 1, false},
		{"a heavy load", 60, 3, true},
		{"no load", 40, 0, false},
	} {
		samples := []replicaSample{{group: 1}}
		for i := range phase.observations {
			samples[0].busy = i%4 < phase.busyOfFour
			tracker.observe(time.Now(), samples)
		}
		if got := tracker.describe(time.Now(), samples)[0].Saturated; got != phase.want {
			t.Errorf("saturated after %s = %v, want %v", phase.name, got, phase.want)
		}
	}
}

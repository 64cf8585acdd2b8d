package report

import (
	"testing"
	"time"
)

func TestGrowthIsThatOfTheLastMinute(t *testing.T) {
	var m growthMeter
	now, bytes := time.Unix(0, 0), int64(1000)
	for _, phase := range []struct {
		name               string
		seconds, perSecond int64
	}{
		{"idle", 600, 0}, {"a burst after an idle time", 10, 500}, {"slower", 70, 20}, {"shrinking", 70, -10}, {"idle again", 70, 0},
	} {
		for range phase.seconds / 5 {
			now, bytes = now.Add(5*time.Second), bytes+5*phase.perSecond
			m.observe(now, bytes)
		}
		if got := m.perSecond(now, bytes); got != phase.perSecond {
			t.Errorf("%s: %d bytes per second, want %d", phase.name, got, phase.perSecond)
		}
	}
}

func TestGrowthEndsWithABlock(t *testing.T) {
	var m growthMeter
	start := time.Now()
	m.observe(start, 0)
	m.observe(start.Add(5*time.Second), 5000)

	m.observeBlocked(1)
	m.observe(start.Add(10*time.Second), 6000)
	m.observeBlocked(1)
	if got := m.perSecond(start.Add(20*time.Second), 6010); got != 1 {
		t.Errorf("growth = %d, want 1", got)
	}
}

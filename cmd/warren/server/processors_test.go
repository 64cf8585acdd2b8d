package server

import (
	"testing"
	"time"

	"warren/internal/testwait"
)

func TestLowLoadUsesOneProcessor(t *testing.T) {
	p, now := procsTuner{}, time.Now()
	for i, step := range []struct {
		elapsed    time.Duration
		load       float64
		wantSingle bool
	}{
		{0, 0.1, false}, {time.Second, 0.1, false}, {time.Second, 0.1, true}, // the load has been low for lowLoadDelay
		{time.Second, 0.7, true}, {time.Second, 0.9, false}, // above loadHigh
		{time.Second, 0.1, false}, {time.Second, 0.7, false}, {time.Second, 0.1, false}, {time.Second, 0.1, false}, {time.Second, 0.1, true},
	} {
		now = now.Add(step.elapsed)
		if single := p.recordLoad(step.load, now); single != step.wantSingle {
			t.Errorf("step %d: single processor = %v", i, single)
		}
	}
}

func TestProcessorTime(t *testing.T) {
	before := processorTime()
	testwait.For(t, "the CPU time to grow", func() bool { return processorTime() > before })
	if used := processorTime() - before; used > 10*time.Second {
		t.Errorf("CPU time = %s, want at most 10s", used)
	}
}

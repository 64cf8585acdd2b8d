package server

import (
	"runtime"
	"testing"
	"time"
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
	for end := time.Now().Add(50 * time.Millisecond); time.Now().Before(end); {
		runtime.Gosched()
	}
	if used := processorTime() - before; used <= 0 || used > 10*time.Second {
		t.Errorf("CPU time = %s, want between 0 and 10s", used)
	}
}

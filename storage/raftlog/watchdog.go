package raftlog

import (
	"errors"
	"sync"
	"time"
)

// ErrHung is what Options.Fatal hears of a disk that does not answer, as
// opposed to one that has answered with an error.
var ErrHung = errors.New("the disk has not responded")

// watchdogSteps is how many looks make up the time after which a disk counts
// as hung.
const watchdogSteps = 10

// watchdog watches one write at a time. It counts looks rather than time: a
// process that was frozen (SIGSTOP, a paused machine) finds that much time has
// passed, but it has looked only once, and its disk may be in order.
type watchdog struct {
	step       time.Duration
	slowSteps  int
	slow, hung func()

	mu         sync.Mutex
	timer      *time.Timer // nil between writes
	ticks      int
	generation int // number of the write that is watched
}

// newWatchdog calls slow when a write takes longer than slowAfter and hung
// when it takes longer than hungAfter.
func newWatchdog(slowAfter, hungAfter time.Duration, slow, hung func()) *watchdog {
	step := max(hungAfter/watchdogSteps, time.Millisecond)
	return &watchdog{step: step, slowSteps: max(1, int(slowAfter/step)), slow: slow, hung: hung}
}

// begin starts to watch a write.
func (w *watchdog) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.generation++
	w.ticks = 0
	if w.timer != nil {
		w.timer.Stop()
	}
	generation := w.generation
	w.timer = time.AfterFunc(w.step, func() { w.tick(generation) })
}

// end says that the write is done.
func (w *watchdog) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.generation++
	if w.timer != nil {
		w.timer.Stop()
	}
}

func (w *watchdog) tick(generation int) {
	w.mu.Lock()
	if w.generation != generation {
		w.mu.Unlock()
		return
	}
	w.ticks++
	ticks := w.ticks
	w.timer = time.AfterFunc(w.step, func() { w.tick(generation) })
	w.mu.Unlock()
	switch ticks {
	case w.slowSteps:
		w.slow()
	case watchdogSteps:
		w.hung()
	}
}

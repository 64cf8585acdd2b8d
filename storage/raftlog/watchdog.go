package raftlog

import (
	"errors"
	"sync"
	"time"
)

// ErrHung is passed to Options.Fatal when the disk does not respond, as opposed to returning an error.
var ErrHung = errors.New("the disk has not responded")

// watchdogSteps is the number of ticks after which a disk is considered hung.
const watchdogSteps = 10

// watchdog monitors one write at a time. It counts ticks instead of elapsed time, so that a frozen process
// (SIGSTOP, a paused VM) does not mistake the pause for a hung disk.
type watchdog struct {
	step           time.Duration
	slowSteps      int
	onSlow, onHung func()

	mu         sync.Mutex
	timer      *time.Timer // nil between writes
	ticks      int
	generation int // identifies the monitored write
}

// newWatchdog returns a watchdog that calls onSlow once a write has taken slowAfter, and onHung at hungAfter.
func newWatchdog(slowAfter, hungAfter time.Duration, onSlow, onHung func()) *watchdog {
	step := max(hungAfter/watchdogSteps, time.Millisecond)
	return &watchdog{step: step, slowSteps: max(1, int(slowAfter/step)), onSlow: onSlow, onHung: onHung}
}

// begin starts monitoring a write.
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

// end stops monitoring the write.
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
		w.onSlow()
	case watchdogSteps:
		w.onHung()
	}
}

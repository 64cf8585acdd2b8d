package frontend

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

// slotDuration is the resolution of the wheel: a callback runs at most this long after it is due.
const slotDuration = 250 * time.Millisecond

// timerWheel runs the callbacks of many long, recurring timeouts. It runs those that are due at about the same
// time together, so that the CPU wakes once for all of them. The zero value is ready to use, and an empty wheel
// has no running timer.
type timerWheel struct {
	mu        sync.Mutex // guards all below
	startTime time.Time  // slots are counted from here
	slots     map[int64]map[*wheelEntry]struct{}
	timer     *time.Timer
	timerSlot int64 // the slot that the timer is set to
}

// wheelEntry is a recurring callback.
type wheelEntry struct {
	callback func(now time.Time) (next time.Time)
	slot     int64
	removed  bool
}

// Add schedules a callback, which returns the time of its next call. It must not block, and its
// calls never overlap.
func (w *timerWheel) Add(at time.Time, callback func(now time.Time) (next time.Time)) *wheelEntry {
	e := &wheelEntry{callback: callback}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		w.startTime, w.slots, w.timerSlot = time.Now(), map[int64]map[*wheelEntry]struct{}{}, math.MaxInt64
		w.timer = time.AfterFunc(math.MaxInt64, w.runDueCallbacks)
	}
	w.scheduleLocked(e, at)
	return e
}

// Remove stops the calls of an entry. A call that is already due may still run.
func (w *timerWheel) Remove(e *wheelEntry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e.removed = true
	delete(w.slots[e.slot], e)
	if len(w.slots[e.slot]) == 0 {
		delete(w.slots, e.slot)
	}
}

// scheduleLocked puts an entry into the first slot that ends at or after a time.
func (w *timerWheel) scheduleLocked(e *wheelEntry, at time.Time) {
	e.slot = int64((at.Sub(w.startTime) + slotDuration - 1) / slotDuration)
	if w.slots[e.slot] == nil {
		w.slots[e.slot] = map[*wheelEntry]struct{}{}
	}
	w.slots[e.slot][e] = struct{}{}
	if e.slot < w.timerSlot {
		w.timerSlot = e.slot
		w.timer.Reset(time.Until(w.slotEnd(e.slot)))
	}
}

func (w *timerWheel) slotEnd(slot int64) time.Time {
	return w.startTime.Add(time.Duration(slot) * slotDuration)
}

func (w *timerWheel) runDueCallbacks() {
	now := time.Now()
	var due []*wheelEntry
	w.mu.Lock()
	w.timerSlot = math.MaxInt64
	for slot, entries := range w.slots {
		if now.Before(w.slotEnd(slot)) {
			w.timerSlot = min(w.timerSlot, slot)
			continue
		}
		due = slices.AppendSeq(due, maps.Keys(entries))
		delete(w.slots, slot)
	}
	if w.timerSlot != math.MaxInt64 {
		w.timer.Reset(time.Until(w.slotEnd(w.timerSlot)))
	}
	w.mu.Unlock()
	for _, e := range due {
		next := e.callback(now)
		w.mu.Lock()
		if !e.removed {
			w.scheduleLocked(e, next)
		}
		w.mu.Unlock()
	}
}

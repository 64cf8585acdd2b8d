package peer

import (
	"sync"
	"sync/atomic"
)

// Window limits the bytes of deliveries in flight from all leaders on this node to one other node. Queues
// that find it closed wait, and are served in FIFO order. It is safe for concurrent use.
type Window struct {
	closedCount *atomic.Int32 // number of this node's windows that are closed; shared by all of them
	waits       atomic.Uint64

	mu       sync.Mutex
	used     int
	limit    int
	waiters  []func()
	isClosed bool // the window is full or has waiters
	serving  bool // a goroutine is running serveWaiters
}

// State reports whether the window is full, and whether queues wait for it. A queue may send if neither is
// true, or during its turn while the window is not full. It may then send one message, even one that exceeds
// the window.
func (w *Window) State() (full, contended bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.used >= w.limit, len(w.waiters) > 0
}

// Wait calls turn once, on another goroutine, when the window has space and earlier waiters have had
// their turns.
func (w *Window) Wait(turn func()) {
	w.waits.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiters = append(w.waiters, turn)
	w.updateLocked()
}

// add counts bytes that were sent. A negative value releases bytes that have arrived.
func (w *Window) add(bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used += bytes
	w.updateLocked()
}

func (w *Window) setLimit(limit int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limit = limit
	w.updateLocked()
}

// updateLocked must be called after every change of used, limit or waiters.
func (w *Window) updateLocked() {
	full := w.used >= w.limit
	switch closed := full || len(w.waiters) > 0; {
	case closed && !w.isClosed:
		w.isClosed = true
		w.closedCount.Add(1)
	case !closed && w.isClosed:
		w.isClosed = false
		w.closedCount.Add(-1)
	}
	if !full && len(w.waiters) > 0 && !w.serving {
		w.serving = true
		go w.serveWaiters()
	}
}

// serveWaiters gives turns until the window is full or no waiter is left.
func (w *Window) serveWaiters() {
	for turn := w.nextWaiter(); turn != nil; turn = w.nextWaiter() {
		turn()
	}
}

func (w *Window) nextWaiter() (turn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.serving = w.used < w.limit && len(w.waiters) > 0
	if !w.serving {
		return nil
	}
	turn, w.waiters[0] = w.waiters[0], nil
	w.waiters = w.waiters[1:]
	w.updateLocked()
	return turn
}

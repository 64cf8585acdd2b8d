package budget

import (
	"context"
	"sync/atomic"
	"time"
)

// An engaged Backstop lets entriesMax new connections in during each entryInterval. It cannot tell which of them are
// the consumers that would free the memory, so it must not stop them altogether.
const entriesMax, entryInterval = 10, time.Second

// Backstop is engaged while the measured memory of the node is near its limit, whichever holder is the cause. Work
// that would take more memory then pauses, and work that frees memory goes on. It is safe for concurrent use. A nil
// *Backstop is never engaged.
type Backstop struct {
	current atomic.Pointer[engagement] // nil unless it is engaged
}

type engagement struct {
	ended   chan struct{}
	entries chan struct{} // a semaphore
}

// Engaged reports whether work that takes memory must pause.
func (b *Backstop) Engaged() bool { return b != nil && b.current.Load() != nil }

// Engage engages the backstop, unless it is engaged already.
func (b *Backstop) Engage() {
	b.current.CompareAndSwap(nil, &engagement{ended: make(chan struct{}), entries: make(chan struct{}, entriesMax)})
}

// Release reverses Engage.
func (b *Backstop) Release() {
	if e := b.current.Swap(nil); e != nil {
		close(e.ended)
	}
}

// AwaitEntry waits until a new connection may be served, or ctx ends.
func (b *Backstop) AwaitEntry(ctx context.Context) {
	if b == nil {
		return
	}
	if e := b.current.Load(); e != nil {
		select {
		case e.entries <- struct{}{}:
			time.AfterFunc(entryInterval, func() { <-e.entries })
		case <-e.ended:
		case <-ctx.Done():
		}
	}
}

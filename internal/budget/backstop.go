package budget

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

// An engaged Backstop lets entriesMax new connections in during each entryInterval. It cannot tell which of them are
// the consumers that would free the memory, so it stops them altogether only while memory is exhausted.
const entriesMax, entryInterval = 10, time.Second

// admitTimeout is how long a request waits for exhausted memory.
const admitTimeout = 5 * time.Second

// Backstop is engaged while the measured memory of the node is near its limit, whichever holder is the cause. Work
// that would take more memory then pauses, and work that frees memory goes on. It is safe for concurrent use. A nil
// *Backstop is never engaged.
type Backstop struct {
	current    atomic.Pointer[engagement]    // nil unless it is engaged
	exhausted  atomic.Pointer[chan struct{}] // closed when memory is no longer exhausted; nil unless it is
	totalBytes atomic.Uint64                 // 0 if unknown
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
	b.awaitMemory(ctx)
	if e := b.current.Load(); e != nil {
		select {
		case e.entries <- struct{}{}:
			time.AfterFunc(entryInterval, func() { <-e.entries })
		case <-e.ended:
		case <-ctx.Done():
		}
	}
}

// SetExhausted sets the result of Exhausted. Calls must not overlap.
func (b *Backstop) SetExhausted(exhausted bool) {
	ended := b.exhausted.Load()
	switch {
	case exhausted && ended == nil:
		b.exhausted.Store(new(make(chan struct{})))
	case !exhausted && ended != nil:
		b.exhausted.Store(nil)
		close(*ended)
	}
}

// Exhausted reports whether the node must add nothing that has no account, such as a connection or a queue.
func (b *Backstop) Exhausted() bool { return b != nil && b.exhausted.Load() != nil }

// Admit reports whether a client may add something that has no account. It waits briefly while memory is exhausted.
func (b *Backstop) Admit(ctx context.Context) bool {
	if !b.Exhausted() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	b.awaitMemory(ctx)
	return ctx.Err() == nil
}

func (b *Backstop) awaitMemory(ctx context.Context) {
	ended := b.exhausted.Load()
	if ended == nil {
		return
	}
	select {
	case <-*ended:
	case <-ctx.Done():
	}
}

// bytesPerObject is the memory that a node must have for each queue, exchange and binding. One takes about 400 bytes, and
// as much again while its vhost is deleted. Together they must stay below the watermark, or the alarm would never clear.
const bytesPerObject = 1280

// SetTotal reports the memory of the node.
func (b *Backstop) SetTotal(bytes uint64) { b.totalBytes.Store(bytes) }

// ObjectsMax returns for how many queues, exchanges and bindings the node has memory.
func (b *Backstop) ObjectsMax() int {
	if b == nil || b.totalBytes.Load() == 0 {
		return math.MaxInt
	}
	return int(b.totalBytes.Load() / bytesPerObject)
}

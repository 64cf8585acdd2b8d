package budget

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// measureAfterBytes is how much clients may add before one of them measures the memory.
const measureAfterBytes = 1 << 20

// admittedBytes is a generous estimate of an object that Admit allows, with its arguments.
const admittedBytes = 16 << 10

// admitTimeout is how long a request waits for exhausted memory.
const admitTimeout = 5 * time.Second

// Backstop is engaged while the measured memory of the node is near its limit, whichever holder is the cause. Work
// that would take more memory then pauses, and work that frees memory goes on. It is safe for concurrent use. A nil
// *Backstop is never engaged.
type Backstop struct {
	engaged    atomic.Bool
	exhausted  atomic.Pointer[chan struct{}] // closed when memory is no longer exhausted; nil unless it is
	totalBytes atomic.Uint64                 // 0 if unknown
	usedBytes  atomic.Uint64

	measure    atomic.Pointer[func()] // see SetMeasure
	addedBytes atomic.Int64           // since the last call of measure
	measureMu  sync.Mutex             // held during that call
}

// Engaged reports whether work that takes memory must pause.
func (b *Backstop) Engaged() bool { return b != nil && b.engaged.Load() }

// Engage engages the backstop.
func (b *Backstop) Engage() { b.engaged.Store(true) }

// Release reverses Engage.
func (b *Backstop) Release() { b.engaged.Store(false) }

// SetMeasure sets the function that measures the memory and updates the Backstop.
func (b *Backstop) SetMeasure(measure func()) { b.measure.Store(&measure) }

// CountAddition precedes the decision about an object that has no account. After each measureAfterBytes, the caller
// measures the memory, and all others wait for that. A timer alone sets no bound: on busy CPUs, its goroutine can wait
// for seconds while those of the clients run.
func (b *Backstop) CountAddition(bytes int64) {
	if b == nil || b.addedBytes.Add(bytes) < measureAfterBytes {
		return
	}
	b.measureMu.Lock()
	defer b.measureMu.Unlock()
	measure := b.measure.Load()
	if measure != nil && b.addedBytes.Load() >= measureAfterBytes {
		(*measure)()
		b.addedBytes.Store(0)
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
	b.CountAddition(admittedBytes)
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

// SetUsed reports how much of that memory is in use.
func (b *Backstop) SetUsed(bytes uint64) { b.usedBytes.Store(bytes) }

// Affords reports whether one request may take that much memory for a moment, which is up to half of what is left.
func (b *Backstop) Affords(bytes int) bool {
	const alwaysBytes = 1 << 20
	if b == nil || b.totalBytes.Load() == 0 || bytes <= alwaysBytes {
		return true
	}
	return b.usedBytes.Load()+2*uint64(bytes) <= b.totalBytes.Load()
}

// ObjectsMax returns for how many queues, exchanges and bindings the node has memory.
func (b *Backstop) ObjectsMax() int { return b.Capacity(bytesPerObject) }

// Capacity returns how often a size fits into the memory of the node.
func (b *Backstop) Capacity(bytes uint64) int {
	if b == nil || b.totalBytes.Load() == 0 {
		return math.MaxInt
	}
	return int(b.totalBytes.Load() / bytes)
}

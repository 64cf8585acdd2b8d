package peer

import (
	"math/rand/v2"
	"sync"
	"time"

	"warren/internal/fields"
	"warren/mq"
)

// Captures holds the states of groups that this node has captured for a backup or a standby, while another node reads
// them in pages. It releases one that is no longer read. It is safe for concurrent use.
type Captures[C any] struct {
	idleTimeout time.Duration
	release     func(C) // may block; it runs without mu

	mu   sync.Mutex
	held map[uint64]heldCapture[C]
}

type heldCapture[C any] struct {
	capture C
	expiry  *time.Timer
}

// CaptureRef names a capture in the cluster.
type CaptureRef struct {
	Node   mq.NodeID
	Number uint64
}

// Layout lists the fields for a response.
func (r *CaptureRef) Layout(c *fields.Codec) {
	c.Text(&r.Node)
	c.Uint(&r.Number)
}

// NewCaptures returns an empty table.
func NewCaptures[C any](idleTimeout time.Duration, release func(C)) *Captures[C] {
	return &Captures[C]{idleTimeout: idleTimeout, release: release, held: map[uint64]heldCapture[C]{}}
}

// Add returns the number of a new capture. It is random and not 0, so that a later process does not have it too.
func (t *Captures[C]) Add(c C) (number uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	number = rand.Uint64() | 1
	t.held[number] = heldCapture[C]{c, time.AfterFunc(t.idleTimeout, func() { t.Release(number) })}
	return number
}

// Renew returns a capture, and restarts its timeout. ok is false if the capture is gone, or has just expired.
func (t *Captures[C]) Renew(number uint64) (_ C, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h, ok := t.held[number]
	return h.capture, ok && h.expiry.Reset(t.idleTimeout)
}

// All returns the present captures by their numbers.
func (t *Captures[C]) All() map[uint64]C {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[uint64]C, len(t.held))
	for number, h := range t.held {
		all[number] = h.capture
	}
	return all
}

// Release releases a capture, unless it is gone. It may wait for a read.
func (t *Captures[C]) Release(number uint64) {
	t.mu.Lock()
	h, ok := t.held[number]
	delete(t.held, number)
	t.mu.Unlock()

	if ok {
		h.expiry.Stop()
		t.release(h.capture)
	}
}

// Close releases all captures.
func (t *Captures[C]) Close() {
	for number := range t.All() {
		t.Release(number)
	}
}

// CaptureLock guards a capture during a read. It is no mutex, because its holder may wait for a stream on a full disk,
// and simulated time stops while a goroutine waits for a mutex.
type CaptureLock chan struct{}

// NewCaptureLock returns an open lock.
func NewCaptureLock() CaptureLock { return make(CaptureLock, 1) }

// Lock implements sync.Locker.
func (l CaptureLock) Lock() { l <- struct{}{} }

// Unlock implements sync.Locker.
func (l CaptureLock) Unlock() { <-l }

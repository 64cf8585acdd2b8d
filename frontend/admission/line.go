// Package admission lets a crowd of clients log in at a steady rate, and in the order of their arrival.
package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// SlotsMax is the number of clients of one protocol that open their sessions at the same time.
	SlotsMax = 256
	// scarceSlotsMax replaces it while CPU time is scarce. More clients would then not be served sooner, but would delay
	// the node's heartbeats.
	scarceSlotsMax = 32
	// WaitMax is how long a client waits to be one of them. A refused client only tries again, which costs more than
	// its waiting.
	WaitMax = time.Minute
)

// Lines has a line for each protocol, so that a fleet of devices does not keep applications out. The zero value is
// ready, and safe for concurrent use.
type Lines struct {
	waits atomic.Uint64

	mu         sync.Mutex
	byProtocol map[string]*line
}

type line struct {
	first semaphore // held by the client that gets the next slots
	slots semaphore
}

type semaphore chan struct{}

// acquire takes n units, or none if ctx ends. Calls for more than one must not overlap.
func (s semaphore) acquire(ctx context.Context, n int) bool {
	for taken := range n {
		select {
		case s <- struct{}{}:
		case <-ctx.Done():
			s.release(taken)
			return false
		}
	}
	return true
}

func (s semaphore) release(n int) {
	for range n {
		<-s
	}
}

// Enter waits for a client's turn. It returns nil if that takes longer than WaitMax, or ctx ends.
func (ls *Lines) Enter(ctx context.Context, protocol string, isCPUScarce func() bool) (leave func()) {
	ctx, cancel := context.WithTimeout(ctx, WaitMax)
	defer cancel()
	l := ls.lineOf(protocol)
	if !l.first.acquire(ctx, 1) {
		return nil
	}
	defer l.first.release(1)
	slots := 1
	if isCPUScarce() {
		slots = SlotsMax / scarceSlotsMax
	}
	if len(l.slots)+slots > SlotsMax {
		ls.waits.Add(1)
	}
	if !l.slots.acquire(ctx, slots) {
		return nil
	}
	return func() { l.slots.release(slots) }
}

// Waits returns how many clients have found no free slot.
func (ls *Lines) Waits() uint64 { return ls.waits.Load() }

func (ls *Lines) lineOf(protocol string) *line {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.byProtocol == nil {
		ls.byProtocol = map[string]*line{}
	}
	if ls.byProtocol[protocol] == nil {
		ls.byProtocol[protocol] = &line{make(semaphore, 1), make(semaphore, SlotsMax)}
	}
	return ls.byProtocol[protocol]
}

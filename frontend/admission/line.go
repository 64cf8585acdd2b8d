// Package admission lets a crowd of clients log in at a steady rate, and in the order of their arrival.
package admission

import (
	"context"
	"sync"
	"time"
)

const (
	// SlotsMax is the number of clients of one protocol that open their sessions at the same time.
	SlotsMax = 256
	// WaitMax is how long a client waits to be one of them. A refused client only tries again, which costs more than
	// its waiting.
	WaitMax = time.Minute
)

// Lines has a line for each protocol, so that a fleet of devices does not keep applications out. The zero value is
// ready, and safe for concurrent use.
type Lines struct {
	mu    sync.Mutex
	slots map[string]chan struct{} // semaphores
}

// Enter waits for a client's turn. It returns nil if that takes longer than WaitMax, or ctx ends.
func (l *Lines) Enter(ctx context.Context, protocol string) (leave func()) {
	slots := l.slotsOf(protocol)
	select {
	case slots <- struct{}{}:
		return func() { <-slots }
	case <-time.After(WaitMax):
	case <-ctx.Done():
	}
	return nil
}

func (l *Lines) slotsOf(protocol string) chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.slots == nil {
		l.slots = map[string]chan struct{}{}
	}
	if l.slots[protocol] == nil {
		l.slots[protocol] = make(chan struct{}, SlotsMax)
	}
	return l.slots[protocol]
}

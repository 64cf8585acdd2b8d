package client

import "sync"

// Inbox holds the deliveries or the confirms of a channel, in the order of their arrival.
// Items that arrived before the channel ended can still be taken.
type Inbox[T any] struct {
	ready chan struct{}

	mu     sync.Mutex
	items  []T
	closed bool // set when the channel ends; put then rejects items
}

func newInbox[T any]() *Inbox[T] { return &Inbox[T]{ready: make(chan struct{}, 1)} }

// Ready returns a channel that has a value while the Inbox has items. Call Take after receiving from it.
func (b *Inbox[T]) Ready() <-chan struct{} { return b.ready }

// Len returns the number of items.
func (b *Inbox[T]) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.items)
}

// Take removes and returns the oldest items, at most limit of them. It does not wait.
func (b *Inbox[T]) Take(limit int) []T {
	b.mu.Lock()
	defer b.mu.Unlock()
	taken := b.items
	if b.items = nil; len(taken) > limit {
		rest := taken
		taken, b.items = append([]T(nil), rest[:limit]...), rest[limit:]
		clear(rest[:limit])
		signal(b.ready)
	}
	return taken
}

// put adds an item, unless the channel has ended.
func (b *Inbox[T]) put(item T) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	if b.items = append(b.items, item); len(b.items) == 1 {
		signal(b.ready)
	}
	return true
}

func (b *Inbox[T]) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

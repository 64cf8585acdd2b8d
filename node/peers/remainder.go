package peers

import (
	"sync"
	"time"
)

// remainderTTL is how long the rest of a list waits for the request of its next page.
const remainderTTL = 2 * time.Second

// Remainders keeps the unsent part of each list that a peer is reading. Building the list again for each
// page would take quadratic time. K identifies the request for the next page, and its sender.
// The zero value is ready, and safe for concurrent use.
type Remainders[K comparable, T any] struct {
	cache sync.Map // of []T by K
}

// Keep stores the rest of a list for one request.
func (r *Remainders[K, T]) Keep(next K, rest []T) {
	r.cache.Store(next, rest)
	// This may also remove a later list with the same key, which is then built again.
	time.AfterFunc(remainderTTL, func() { r.cache.Delete(next) })
}

// Take removes and returns the list for a request. If there is none, it returns the result of build.
func (r *Remainders[K, T]) Take(request K, build func() []T) []T {
	if rest, ok := r.cache.LoadAndDelete(request); ok {
		return rest.([]T)
	}
	return build()
}

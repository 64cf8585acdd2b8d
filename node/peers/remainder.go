package peers

import (
	"sync"
	"time"
)

// remainderTTL is how long the rest of a list is cached for the next page request.
const remainderTTL = 2 * time.Second

// Remainders caches the unsent part of each list that a peer is reading, because rebuilding the list for each
// page would take quadratic time. K identifies the next page request and its sender. The zero value is ready
// to use and safe for concurrent use.
type Remainders[K comparable, T any] struct {
	cache sync.Map // K -> *[]T
}

// Keep stores the rest of a list for one request.
func (r *Remainders[K, T]) Keep(next K, rest []T) {
	r.cache.Store(next, &rest)
	time.AfterFunc(remainderTTL, func() { r.cache.CompareAndDelete(next, &rest) })
}

// Take removes and returns the list for a request. If there is none, it returns the result of build.
func (r *Remainders[K, T]) Take(request K, build func() []T) []T {
	kept, ok := r.cache.LoadAndDelete(request)
	if !ok {
		return build()
	}
	rest := kept.(*[]T)
	defer func() { *rest = nil }() // the timer still refers to it
	return *rest
}

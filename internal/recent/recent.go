// Package recent provides a size-bounded map whose entries expire.
package recent

import "time"

// Map keeps each entry for at least ttl, unless the map is full, and for at most twice ttl. Create it with
// New. It is not safe for concurrent use.
type Map[K comparable, V any] struct {
	maxEntries int
	ttl        time.Duration
	// Put writes to current. Once current holds half of maxEntries or has existed for ttl, it replaces
	// previous, so expiry needs no scan.
	current, previous map[K]V
	rotateAt          time.Time // when current will have existed for ttl
}

// New returns a Map of at most maxEntries entries.
func New[K comparable, V any](maxEntries int, ttl time.Duration) Map[K, V] {
	return Map[K, V]{maxEntries: maxEntries, ttl: ttl, current: map[K]V{}}
}

// Get returns the value of k.
func (m *Map[K, V]) Get(k K) (V, bool) {
	m.expire()
	v, ok := m.current[k]
	if !ok {
		v, ok = m.previous[k]
	}
	return v, ok
}

// Put sets the value of k.
func (m *Map[K, V]) Put(k K, v V) {
	m.expire()
	if len(m.current) >= m.maxEntries/2 {
		m.rotate()
	}
	m.current[k] = v
}

// Delete removes k.
func (m *Map[K, V]) Delete(k K) {
	delete(m.current, k)
	delete(m.previous, k)
}

// Len returns the number of entries.
func (m *Map[K, V]) Len() int { return len(m.current) + len(m.previous) }

func (m *Map[K, V]) expire() {
	overdue := time.Since(m.rotateAt)
	if overdue <= 0 {
		return
	}
	m.rotate()
	if overdue > m.ttl {
		m.previous = nil
	}
}

func (m *Map[K, V]) rotate() {
	m.previous, m.current, m.rotateAt = m.current, map[K]V{}, time.Now().Add(m.ttl)
}

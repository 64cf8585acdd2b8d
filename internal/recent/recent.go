// Package recent remembers a bounded number of things for a while.
package recent

import "time"

// Map has what was put into it of late: for ttl at least, unless there is more than it may hold, and
// for twice as long at most. The zero Map is not ready for use. Its owner sees to it that one
// goroutine uses it at a time.
type Map[K comparable, V any] struct {
	maxEntries int
	ttl        time.Duration
	// What is put goes into young. When that has half of what there may be, or is ttl old, it
	// becomes old, and what was old is forgotten: nothing has to be looked for.
	current, previous map[K]V
	rotateAt          time.Time // when young is ttl old
}

// New returns a Map of at most so many things.
func New[K comparable, V any](maxEntries int, ttl time.Duration) Map[K, V] {
	return Map[K, V]{maxEntries: maxEntries, ttl: ttl, current: map[K]V{}}
}

// Get returns what was put for k.
func (m *Map[K, V]) Get(k K) (V, bool) {
	m.expire()
	v, ok := m.current[k]
	if !ok {
		v, ok = m.previous[k]
	}
	return v, ok
}

// Put remembers v for k, in place of what was there.
func (m *Map[K, V]) Put(k K, v V) {
	m.expire()
	if len(m.current) >= m.maxEntries/2 {
		m.rotate()
	}
	m.current[k] = v
}

// Delete forgets what was put for k.
func (m *Map[K, V]) Delete(k K) {
	delete(m.current, k)
	delete(m.previous, k)
}

// Len is how many things are remembered.
func (m *Map[K, V]) Len() int { return len(m.current) + len(m.previous) }

func (m *Map[K, V]) expire() {
	late := time.Since(m.rotateAt)
	if late <= 0 {
		return
	}
	if m.rotate(); late > m.ttl {
		m.previous = nil
	}
}

func (m *Map[K, V]) rotate() {
	m.previous, m.current, m.rotateAt = m.current, map[K]V{}, time.Now().Add(m.ttl)
}

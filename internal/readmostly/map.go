// Package readmostly provides a small map that every message reads and that rarely changes. Even a read lock would make
// all CPUs write to one cache line.
package readmostly

import (
	"maps"
	"sync/atomic"
)

// Map is a map whose readers take no lock. Each change copies it. The caller serializes the changes. The zero value is
// empty.
type Map[K comparable, V any] struct{ current atomic.Pointer[map[K]V] }

// Snapshot returns the entries, which must not be modified.
func (m *Map[K, V]) Snapshot() map[K]V {
	if entries := m.current.Load(); entries != nil {
		return *entries
	}
	return nil
}

// Get returns the value of a key, or the zero value.
func (m *Map[K, V]) Get(key K) V { return m.Snapshot()[key] }

// Set adds or replaces an entry.
func (m *Map[K, V]) Set(key K, value V) {
	next := maps.Clone(m.Snapshot())
	if next == nil {
		next = map[K]V{}
	}
	next[key] = value
	m.current.Store(&next)
}

// Delete removes an entry, if there is one.
func (m *Map[K, V]) Delete(key K) {
	next := maps.Clone(m.Snapshot())
	delete(next, key)
	m.current.Store(&next)
}

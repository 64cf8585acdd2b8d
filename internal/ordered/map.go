// Package ordered provides a sorted map whose operations are cheap for any order of keys.
package ordered

import (
	"cmp"
	"slices"
)

// blockMax is the capacity of a block, which bounds the entries that an insertion or deletion moves.
const blockMax = 128

// Map is a map that is sorted by key. Its memory use is proportional to its length. A small map reuses its
// storage, so repeated insertions and deletions do not allocate. The zero value is empty.
type Map[K cmp.Ordered, V any] struct {
	blocks [][]entry[K, V] // sorted; a block is empty only if it is the only one
	n      int
}

type entry[K cmp.Ordered, V any] struct {
	value V // first, so that an empty type takes no padding
	key   K
}

func (m *Map[K, V]) Len() int { return m.n }

// search returns the position of the first entry at or after key. If there is none, that is the end
// of the last block. The map must not be empty.
func (m *Map[K, V]) search(key K) (block, pos int, found bool) {
	if first := m.blocks[0][0].key; key <= first {
		return 0, 0, key == first
	}
	last := len(m.blocks) - 1
	if b := m.blocks[last]; b[len(b)-1].key < key {
		return last, len(b), false
	}
	for block < last {
		mid := (block + last) / 2
		if b := m.blocks[mid]; b[len(b)-1].key < key {
			block = mid + 1
		} else {
			last = mid
		}
	}
	b := m.blocks[block]
	for end := len(b) - 1; pos < end; {
		if mid := (pos + end) / 2; b[mid].key < key {
			pos = mid + 1
		} else {
			end = mid
		}
	}
	return block, pos, b[pos].key == key
}

// Get returns the value of key.
func (m *Map[K, V]) Get(key K) (value V, ok bool) {
	if m.n > 0 {
		if block, pos, found := m.search(key); found {
			return m.blocks[block][pos].value, true
		}
	}
	return value, false
}

// First returns the entry with the lowest key.
func (m *Map[K, V]) First() (key K, value V, ok bool) {
	if m.n == 0 {
		return key, value, false
	}
	return m.blocks[0][0].key, m.blocks[0][0].value, true
}

// Set adds or replaces the value of key.
func (m *Map[K, V]) Set(key K, value V) {
	e := entry[K, V]{value, key}
	if m.n == 0 {
		if m.blocks == nil {
			m.blocks = make([][]entry[K, V], 1)
		}
		m.blocks[0], m.n = append(m.blocks[0], e), 1
		return
	}
	block, pos, found := m.search(key)
	b := m.blocks[block]
	if found {
		b[pos] = e
		return
	}
	m.n++
	if len(b) == blockMax {
		keep := blockMax / 2
		if pos == blockMax { // for ascending keys, leave the block full
			keep = blockMax
		}
		upper := append(make([]entry[K, V], 0, blockMax), b[keep:]...)
		clear(b[keep:])
		m.blocks[block] = b[:keep]
		m.blocks = slices.Insert(m.blocks, block+1, upper)
		if pos >= keep {
			block, pos = block+1, pos-keep
		}
		b = m.blocks[block]
	}
	b = append(b, e)
	if pos < len(b)-1 {
		copy(b[pos+1:], b[pos:])
		b[pos] = e
	}
	m.blocks[block] = b
}

// Delete removes key, and reports whether it was there.
func (m *Map[K, V]) Delete(key K) bool { return m.DeleteRange(key, key) > 0 }

// DeleteRange removes the keys first..last, and returns how many there were.
func (m *Map[K, V]) DeleteRange(first, last K) (deleted int) {
	for more := true; more && m.n > 0; {
		block, pos, _ := m.search(first)
		b, end := m.blocks[block], pos
		for end < len(b) && b[end].key <= last {
			end++
		}
		if end == pos {
			break
		}
		more = end == len(b) && b[end-1].key < last
		m.blocks[block] = slices.Delete(b, pos, end)
		m.n -= end - pos
		deleted += end - pos
		m.compactBlock(block)
	}
	return deleted
}

// compactBlock removes a block that is empty, or merges it with a neighbour if both are small.
func (m *Map[K, V]) compactBlock(block int) {
	switch n := len(m.blocks[block]); {
	case len(m.blocks) == 1:
		return
	case n == 0:
	case block > 0 && len(m.blocks[block-1])+n <= blockMax/2:
		m.blocks[block-1] = append(m.blocks[block-1], m.blocks[block]...)
	case block+1 < len(m.blocks) && n+len(m.blocks[block+1]) <= blockMax/2:
		m.blocks[block] = append(m.blocks[block], m.blocks[block+1]...)
		block++
	default:
		return
	}
	if block == 0 && len(m.blocks) > blockMax {
		m.blocks[0] = nil
		m.blocks = m.blocks[1:]
	} else {
		m.blocks = slices.Delete(m.blocks, block, block+1)
	}
	if len(m.blocks) == blockMax/2 { // free the capacity of a list that was once long
		m.blocks = slices.Clone(m.blocks)
	}
}

// Ascend calls f with the entries at or after from, in order, until f returns false. f may change the map;
// iteration then continues with the lowest key above the one just visited.
func (m *Map[K, V]) Ascend(from K, f func(K, V) bool) {
	if m.n == 0 {
		return
	}
	block, pos, _ := m.search(from)
	for {
		if pos == len(m.blocks[block]) {
			if block, pos = block+1, 0; block == len(m.blocks) {
				return
			}
		}
		e := m.blocks[block][pos]
		if !f(e.key, e.value) || m.n == 0 {
			return
		}
		found := block < len(m.blocks) && pos < len(m.blocks[block]) && m.blocks[block][pos].key == e.key
		if !found {
			block, pos, found = m.search(e.key)
		}
		if found {
			pos++
		}
	}
}

// Keys returns the keys in order.
func (m *Map[K, V]) Keys() []K {
	keys := slices.Grow([]K(nil), m.n)
	for _, b := range m.blocks {
		for i := range b {
			keys = append(keys, b[i].key)
		}
	}
	return keys
}

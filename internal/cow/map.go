package cow

import (
	"iter"
	"math/bits"
)

// Map is a trie keyed by uint64, starting from the low bits, so keys should differ in those. The zero Map is
// empty.
type Map[V any] struct{ root branch[V] }

// branchBits is the number of key bits consumed per level.
const branchBits = 5

type branch[V any] struct {
	edit  *Edit  // the Edit that created the branch
	used  uint32 // bitmap of occupied slots
	count uint32 // total number of values; set only in the root
	slots []slot[V]
}

// slot holds a value, or a child if several keys share the bits so far.
type slot[V any] struct {
	key   uint64
	value V
	child *branch[V]
}

func (m *Map[V]) Len() int { return int(m.root.count) }

// Get returns the value for key and whether it exists.
func (m *Map[V]) Get(key uint64) (value V, ok bool) {
	for b, rest := &m.root, key; ; rest >>= branchBits {
		i, used := b.find(rest)
		if !used {
			break
		}
		s := &b.slots[i]
		if s.child == nil {
			if s.key == key {
				return s.value, true
			}
			break
		}
		b = s.child
	}
	return value, false
}

// find returns the index of the slot for the low bits of rest, or the index at which to insert it.
func (b *branch[V]) find(rest uint64) (i int, used bool) {
	bit := uint32(1) << (rest % (1 << branchBits))
	return bits.OnesCount32(b.used & (bit - 1)), b.used&bit != 0
}

// Put sets the value of key.
func (m *Map[V]) Put(e *Edit, key uint64, value V) {
	if _, found := m.Get(key); !found {
		m.root.count++
	}
	m.root = *m.root.put(e, slot[V]{key: key, value: value}, 0)
}

// put stores s under b and returns the updated branch. shift is the number of key bits already consumed.
func (b *branch[V]) put(e *Edit, s slot[V], shift int) *branch[V] {
	b = b.mutable(e)
	i, used := b.find(s.key >> shift)
	if !used {
		b.used |= 1 << (s.key >> shift % (1 << branchBits))
		b.slots = append(b.slots, slot[V]{})
		copy(b.slots[i+1:], b.slots[i:])
		b.slots[i] = s
		return b
	}
	old := &b.slots[i]
	switch {
	case old.child != nil:
		old.child = old.child.put(e, s, shift+branchBits)
	case old.key == s.key:
		*old = s
	default:
		var none *branch[V]
		*old = slot[V]{child: none.put(e, *old, shift+branchBits).put(e, s, shift+branchBits)}
	}
	return b
}

// mutable returns b if e owns it, and otherwise a copy that e owns. For nil it returns a new branch.
func (b *branch[V]) mutable(e *Edit) *branch[V] {
	if b == nil {
		return &branch[V]{edit: e}
	}
	if b.edit == e {
		return b
	}
	return &branch[V]{edit: e, used: b.used, count: b.count, slots: cloneForInsert(b.slots)}
}

// Delete removes key, if present.
func (m *Map[V]) Delete(e *Edit, key uint64) {
	if _, found := m.Get(key); !found {
		return
	}
	m.root.count--
	m.root = *m.root.delete(e, key, 0)
}

// delete removes key, which must be present, and returns the updated branch.
func (b *branch[V]) delete(e *Edit, key uint64, shift int) *branch[V] {
	b = b.mutable(e)
	i, _ := b.find(key >> shift)
	if s := &b.slots[i]; s.child != nil {
		s.child = s.child.delete(e, key, shift+branchBits)
		if remaining := s.child.slots; len(remaining) == 1 && remaining[0].child == nil {
			*s = remaining[0] // collapse a branch with a single value
		}
		return b
	}
	b.used &^= 1 << (key >> shift % (1 << branchBits))
	copy(b.slots[i:], b.slots[i+1:])
	b.slots[len(b.slots)-1] = slot[V]{}
	b.slots = b.slots[:len(b.slots)-1]
	return b
}

// All iterates over the keys and values, in an order that depends only on the keys.
func (m *Map[V]) All() iter.Seq2[uint64, V] {
	return func(yield func(uint64, V) bool) { m.root.yieldAll(yield) }
}

func (b *branch[V]) yieldAll(yield func(uint64, V) bool) bool {
	for i := range b.slots {
		s := &b.slots[i]
		if s.child != nil && !s.child.yieldAll(yield) || s.child == nil && !yield(s.key, s.value) {
			return false
		}
	}
	return true
}

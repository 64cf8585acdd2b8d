package cow

import (
	"iter"
	"slices"
	"sort"
)

// Set keeps items in order, in a B-tree. The zero Set has no order and cannot be
// used.
type Set[T any] struct {
	compare func(a, b T) int
	root    *node[T] // nil if there are no items
}

// nodeMax is how many items or parts a node has at most.
const nodeMax = 64

type node[T any] struct {
	items    []T  // in order; of an inner node, the first one of each part
	inline   [1]T // what items begin as: many sets never have more
	children []*node[T]
	count    int   // of items, in all parts
	edit     *Edit // that the node was made under
}

// NewSet returns an empty set in the order of compare, for which equal items are one.
func NewSet[T any](compare func(a, b T) int) Set[T] { return Set[T]{compare: compare} }

// Len is the number of items.
func (s *Set[T]) Len() int {
	if s.root == nil {
		return 0
	}
	return s.root.count
}

// Same reports whether two sets are copies of one, without a change since.
func (s *Set[T]) Same(other *Set[T]) bool { return s.root == other.root }

// At returns the item that has i others before it.
func (s *Set[T]) At(i int) T {
	n := s.root
	for n.children != nil {
		at := 0
		for ; i >= n.children[at].count; at++ {
			i -= n.children[at].count
		}
		n = n.children[at]
	}
	return n.items[i]
}

// Runs calls yield for neighbouring items at a time, until it answers false: a loop
// over these is quicker than one over All. They must not be written to.
func (s *Set[T]) Runs(yield func([]T) bool) {
	switch {
	case s.root == nil:
	case s.root.children == nil:
		yield(s.root.items)
	default:
		s.root.runs(yield)
	}
}

func (n *node[T]) runs(yield func([]T) bool) bool {
	if n.children == nil {
		return yield(n.items)
	}
	for _, p := range n.children {
		if !p.runs(yield) {
			return false
		}
	}
	return true
}

// All goes through the items in order.
func (s *Set[T]) All() iter.Seq[T] {
	return func(yield func(T) bool) { s.Runs(yieldEach(yield)) }
}

// From goes in order through v, if it is there, and the items after it.
func (s *Set[T]) From(v T) iter.Seq[T] {
	return func(yield func(T) bool) {
		if s.root != nil {
			s.from(s.root, v, yieldEach(yield))
		}
	}
}

func (s *Set[T]) from(n *node[T], v T, yield func([]T) bool) bool {
	at, found := slices.BinarySearchFunc(n.items, v, s.compare)
	if n.children == nil {
		return yield(n.items[at:])
	}
	if !found && at > 0 {
		at--
	}
	if !s.from(n.children[at], v, yield) {
		return false
	}
	for _, p := range n.children[at+1:] {
		if !p.runs(yield) {
			return false
		}
	}
	return true
}

// yieldEach calls yield for each item of a run, until it answers false.
func yieldEach[T any](yield func(T) bool) func([]T) bool {
	return func(items []T) bool {
		for _, v := range items {
			if !yield(v) {
				return false
			}
		}
		return true
	}
}

// Find returns the item that is equal to v, and whether there is one.
func (s *Set[T]) Find(v T) (found T, ok bool) {
	return s.Search(func(item T) int { return s.compare(item, v) })
}

// Search is Find for an item that the caller need not build. compare orders an item against it.
func (s *Set[T]) Search(compare func(item T) int) (found T, ok bool) {
	for n := s.root; n != nil; {
		at, exact := sort.Find(len(n.items), func(i int) int { return -compare(n.items[i]) })
		switch {
		case n.children == nil && exact:
			return n.items[at], true
		case n.children == nil || !exact && at == 0:
			return found, false
		case !exact:
			at--
		}
		n = n.children[at]
	}
	return found, false
}

package cow

import (
	"iter"
	"slices"
	"sort"
)

// Set is an ordered set, implemented as a B-tree. It must be created with NewSet.
type Set[T any] struct {
	compare func(a, b T) int
	root    *node[T] // nil if there are no items
}

// SetField is a Set without methods, for the fields of widely imported structs. Go compiles the methods of a
// generic type again in each package that can reach it, even through a private field.
type SetField[T any] Set[T]

// NewSetField returns an empty SetField ordered by compare.
func NewSetField[T any](compare func(a, b T) int) SetField[T] { return SetField[T]{compare: compare} }

// Of converts a SetField to a Set, which gives access to its methods.
func Of[T any](field *SetField[T]) *Set[T] { return (*Set[T])(field) }

// nodeMax is the maximum number of items or children in a node.
const nodeMax = 64

// node is a B-tree node. It has no methods, for the reason given at SetField.
type node[T any] struct {
	items    []T  // sorted; in an inner node, the first item of each child
	inline   [1]T // initial backing array of items, since many sets have only one
	children []*node[T]
	count    int   // items in the subtree
	edit     *Edit // the Edit that created the node
}

// NewSet returns an empty set ordered by compare. Items that compare equal are the same element.
func NewSet[T any](compare func(a, b T) int) Set[T] { return Set[T]{compare: compare} }

// Len returns the number of items.
func (s *Set[T]) Len() int {
	if s.root == nil {
		return 0
	}
	return s.root.count
}

// Same reports whether s and other are unmodified copies of the same set.
func (s *Set[T]) Same(other *Set[T]) bool { return s.root == other.root }

// At returns the item at index i.
func (s *Set[T]) At(i int) T {
	n := s.root
	for n.children != nil {
		child := 0
		for ; i >= n.children[child].count; child++ {
			i -= n.children[child].count
		}
		n = n.children[child]
	}
	return n.items[i]
}

// Runs calls yield with consecutive slices of items until it returns false. It is faster than All. The slices
// must not be modified.
func (s *Set[T]) Runs(yield func([]T) bool) {
	switch {
	case s.root == nil:
	case s.root.children == nil:
		yield(s.root.items)
	default:
		yieldRuns(s.root, yield)
	}
}

func yieldRuns[T any](n *node[T], yield func([]T) bool) bool {
	if n.children == nil {
		return yield(n.items)
	}
	for _, child := range n.children {
		if !yieldRuns(child, yield) {
			return false
		}
	}
	return true
}

// All iterates over the items in order.
func (s *Set[T]) All() iter.Seq[T] {
	return func(yield func(T) bool) { s.Runs(yieldEach(yield)) }
}

// From iterates in order over the items greater than or equal to v.
func (s *Set[T]) From(v T) iter.Seq[T] {
	return func(yield func(T) bool) {
		if s.root != nil {
			s.yieldFrom(s.root, v, yieldEach(yield))
		}
	}
}

func (s *Set[T]) yieldFrom(n *node[T], v T, yield func([]T) bool) bool {
	i, found := slices.BinarySearchFunc(n.items, v, s.compare)
	if n.children == nil {
		return yield(n.items[i:])
	}
	if !found && i > 0 {
		i--
	}
	if !s.yieldFrom(n.children[i], v, yield) {
		return false
	}
	for _, child := range n.children[i+1:] {
		if !yieldRuns(child, yield) {
			return false
		}
	}
	return true
}

// yieldEach adapts a per-item yield function to one for slices.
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

// Find returns the item equal to v and whether it exists.
func (s *Set[T]) Find(v T) (found T, ok bool) {
	return s.Search(func(item T) int { return s.compare(item, v) })
}

// Search is like Find, but compare orders an item against the target, so the caller need not construct one.
func (s *Set[T]) Search(compare func(item T) int) (found T, ok bool) {
	for n := s.root; n != nil; {
		pos, exact := sort.Find(len(n.items), func(i int) int { return -compare(n.items[i]) })
		switch {
		case n.children == nil && exact:
			return n.items[pos], true
		case n.children == nil || !exact && pos == 0:
			return found, false
		case !exact:
			pos--
		}
		n = n.children[pos]
	}
	return found, false
}

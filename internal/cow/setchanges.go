package cow

import (
	"cmp"
	"iter"
)

// Changes iterates in order over the differences from old to s, with true for an added item and false for a
// removed one. Both sets must use the same ordering. Shared nodes are skipped, so the cost depends on the
// number of changes, not on the size of the sets.
func (s *Set[T]) Changes(old *Set[T]) iter.Seq2[T, bool] {
	return func(yield func(T, bool) bool) {
		cur, prev := newCursor(s.root), newCursor(old.root)
		for {
			if len(cur.items) == 0 && len(prev.items) == 0 {
				if !skipShared(&cur, &prev) {
					return
				}
				continue
			}
			order, known := s.compareNext(&cur, &prev)
			switch {
			case !known: // a cursor descended; compare again
			case order < 0:
				if !yield(cur.popItem(), true) {
					return
				}
			case order > 0:
				if !yield(prev.popItem(), false) {
					return
				}
			default:
				cur.popItem()
				prev.popItem()
			}
		}
	}
}

// ChangesFunc is like Changes. It also reports an item as removed and then added if same is false for its two
// versions.
func (s *Set[T]) ChangesFunc(old *Set[T], same func(a, b T) bool) iter.Seq2[T, bool] {
	strict := *s
	strict.compare = func(a, b T) int {
		if same(a, b) {
			return 0
		}
		return cmp.Or(s.compare(a, b), 1)
	}
	return strict.Changes(old)
}

// cursor holds the unvisited part of a tree: the remaining items of a leaf, then a stack of nodes.
type cursor[T any] struct {
	items []T
	nodes []*node[T]
}

func newCursor[T any](root *node[T]) (r cursor[T]) {
	if root != nil {
		r.nodes = append(r.nodes, root)
	}
	return r
}

func (r *cursor[T]) popItem() T {
	v := r.items[0]
	r.items = r.items[1:]
	return v
}

// peekNode returns the next node, or nil.
func (r *cursor[T]) peekNode() *node[T] {
	if len(r.nodes) == 0 {
		return nil
	}
	return r.nodes[len(r.nodes)-1]
}

// descend replaces the next node with its items or children.
func (r *cursor[T]) descend() {
	n := r.peekNode()
	r.nodes = r.nodes[:len(r.nodes)-1]
	if n.children == nil {
		r.items = n.items
	}
	for i := len(n.children) - 1; i >= 0; i-- {
		r.nodes = append(r.nodes, n.children[i])
	}
}

// skipShared advances two cursors that have no pending items. It skips the next node if they share it, and
// otherwise descends into the larger one. It returns false if both are exhausted.
func skipShared[T any](a, b *cursor[T]) bool {
	x, y := a.peekNode(), b.peekNode()
	switch {
	case x == nil && y == nil:
		return false
	case x == y:
		a.nodes, b.nodes = a.nodes[:len(a.nodes)-1], b.nodes[:len(b.nodes)-1]
	case y == nil || x != nil && x.count >= y.count:
		a.descend()
	default:
		b.descend()
	}
	return true
}

// compareNext compares the next items of a and b, at least one of which has pending items. An exhausted
// cursor sorts last. If the result depends on the contents of the other cursor's next node, it descends into
// that node and known is false.
func (s *Set[T]) compareNext(a, b *cursor[T]) (order int, known bool) {
	switch {
	case len(a.items) > 0 && len(b.items) > 0:
		return s.compare(a.items[0], b.items[0]), true
	case len(a.items) > 0:
		if n := b.peekNode(); n == nil || s.compare(a.items[0], n.items[0]) < 0 {
			return -1, true
		}
		b.descend()
	default:
		if n := a.peekNode(); n == nil || s.compare(b.items[0], n.items[0]) < 0 {
			return 1, true
		}
		a.descend()
	}
	return 0, false
}

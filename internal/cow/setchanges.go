package cow

import "iter"

// Changes goes in order through the items that s has and old has not, with true,
// and those that old has and s has not, with false. Both must have the same order.
// Nodes that the two share are passed over: a Set and one that was made of it by a
// few changes cost a few nodes, however many items they have.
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
			case !known: // one of them has been opened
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

// cursor is what has not been looked at yet: the items of a leaf, and after them nodes,
// the next one last.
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

// peekNode is the next node, nil if there is none.
func (r *cursor[T]) peekNode() *node[T] {
	if len(r.nodes) == 0 {
		return nil
	}
	return r.nodes[len(r.nodes)-1]
}

// descend puts what is in the next node in its place.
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

// skipShared goes on where neither has items: past the next node if it is the same,
// or else into the larger one. It reports whether there was any.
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

// compareNext compares the next items of a and b, of which at least one has some at hand;
// who has none left comes last. If it takes a look into the next node of the other,
// that is opened, and the order not known yet.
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

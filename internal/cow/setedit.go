package cow

import "slices"

// Put adds v, replacing an equal item.
func (s *Set[T]) Put(e *Edit, v T) {
	if s.root == nil {
		s.root = &node[T]{edit: e, count: 1, inline: [1]T{v}}
		s.root.items = s.root.inline[:]
		return
	}
	left, right := s.put(s.root, e, v)
	if right != nil {
		left = &node[T]{
			edit: e, count: left.count + right.count,
			items: []T{left.items[0], right.items[0]}, children: []*node[T]{left, right},
		}
	}
	s.root = left
}

// put inserts v under n. It returns the updated node and, if that was split, its new right sibling.
func (s *Set[T]) put(n *node[T], e *Edit, v T) (left, right *node[T]) {
	n = mutableNode(n, e)
	i, found := slices.BinarySearchFunc(n.items, v, s.compare)
	if n.children == nil {
		if found {
			n.items[i] = v
			return n, nil
		}
		n.items = slices.Insert(n.items, i, v)
		n.count++
		return n, splitNode(n, i)
	}
	if !found && i > 0 {
		i--
	}
	n.count -= n.children[i].count
	child, sibling := s.put(n.children[i], e, v)
	n.count += child.count
	n.items[i], n.children[i] = child.items[0], child
	if sibling == nil {
		return n, nil
	}
	n.count += sibling.count
	n.items, n.children = slices.Insert(n.items, i+1, sibling.items[0]), slices.Insert(n.children, i+1, sibling)
	return n, splitNode(n, i+1)
}

// mutableNode returns n if e owns it, and otherwise a copy that e owns.
func mutableNode[T any](n *node[T], e *Edit) *node[T] {
	if n.edit == e {
		return n
	}
	return &node[T]{edit: e, count: n.count, items: cloneForInsert(n.items), children: cloneForInsert(n.children)}
}

// cloneForInsert copies s with capacity for one more element. It returns nil for nil.
func cloneForInsert[T any](s []T) []T {
	if s == nil {
		return nil
	}
	return append(make([]T, 0, len(s)+1), s...)
}

// splitNode splits n if it is overfull, and returns the new right sibling or nil. The split is after the item
// at index inserted, or before that item if it is the last. Ascending inserts therefore leave full nodes,
// even if several ascending sequences are interleaved.
func splitNode[T any](n *node[T], inserted int) (right *node[T]) {
	if len(n.items) <= nodeMax {
		return nil
	}
	splitAt := min(inserted+1, nodeMax)
	right = &node[T]{edit: n.edit, items: slices.Clone(n.items[splitAt:])}
	n.items = slices.Clone(n.items[:splitAt])
	if n.children == nil {
		right.count = len(right.items)
	} else {
		right.children = slices.Clone(n.children[splitAt:])
		n.children = slices.Clone(n.children[:splitAt])
		for _, child := range right.children {
			right.count += child.count
		}
	}
	n.count -= right.count
	return right
}

// Delete removes the item equal to v, if present.
func (s *Set[T]) Delete(e *Edit, v T) {
	if _, found := s.Find(v); !found {
		return
	}
	s.root = s.delete(s.root, e, v)
	for s.root != nil && len(s.root.children) == 1 {
		s.root = s.root.children[0]
	}
}

// delete removes v, which must be present. It returns the updated node, or nil if that is empty.
func (s *Set[T]) delete(n *node[T], e *Edit, v T) *node[T] {
	if n.count == 1 {
		return nil
	}
	n = mutableNode(n, e)
	n.count--
	i, found := slices.BinarySearchFunc(n.items, v, s.compare)
	if n.children == nil {
		n.items = slices.Delete(n.items, i, i+1)
		return n
	}
	if !found {
		i--
	}
	if child := s.delete(n.children[i], e, v); child != nil {
		n.items[i], n.children[i] = child.items[0], child
	} else {
		n.items, n.children = slices.Delete(n.items, i, i+1), slices.Delete(n.children, i, i+1)
	}
	return n
}

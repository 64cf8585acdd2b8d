package mqtt

import (
	"iter"
	"strings"

	"warren/internal/cow"
)

// Trie maps valid filters to values, and finds those that match a topic. The zero Trie is empty.
//
// Its nodes are immutable, so a copy is independent, costs O(1), and may be read while the original changes.
// Levels without a branch share a node, so a filter adds at most two nodes however many levels it has.
type Trie[V any] struct {
	root        trieNode
	size        int
	dottedCount int // the filters that contain a dot
}

// trieNode is not generic, so that it is compiled once.
type trieNode struct {
	path     string // one or more levels
	first    string // the first level of path
	filter   string // the filter that ends here; empty if there is none
	value    any
	children cow.SetField[*trieNode] // by first
}

// Len returns the number of filters.
func (t *Trie[V]) Len() int { return t.size }

// Get returns the value of a filter, and reports whether the filter is present.
func (t *Trie[V]) Get(filter string) (value V, ok bool) {
	if n := t.root.find(filter); n != nil {
		value, _ = n.value.(V)
		return value, true
	}
	return value, false
}

// Put sets the value of a filter.
func (t *Trie[V]) Put(filter string, value V) {
	if t.root.find(filter) == nil {
		t.count(filter, 1)
	}
	t.root.put(filter, filter, value)
}

// Delete removes a filter, if it is present.
func (t *Trie[V]) Delete(filter string) {
	if t.root.find(filter) != nil {
		t.count(filter, -1)
		t.root.delete(filter)
	}
}

func (t *Trie[V]) count(filter string, sign int) {
	t.size += sign
	if isDotted(filter) {
		t.dottedCount += sign
	}
}

// All iterates over the filters and their values.
func (t *Trie[V]) All() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.root.walk(func(n *trieNode) bool {
			value, _ := n.value.(V)
			return yield(n.filter, value)
		})
	}
}

// Match calls hit once with the value of each filter that matches a topic. It visits no node twice.
func (t *Trie[V]) Match(topic string, hit func(V)) {
	t.root.match(levels{rest: topic}, !isReserved(topic), func(n *trieNode) {
		value, _ := n.value.(V)
		hit(value)
	})
}

func firstLevel(path string) string {
	level, _, _ := strings.Cut(path, "/")
	return level
}

// commonLevels returns the length of the whole levels that two paths with the same first level begin with.
func commonLevels(a, b string) (n int) {
	x, y := levels{rest: a}, levels{rest: b}
	for n = -1; !x.done && !y.done; {
		level := x.next()
		if level != y.next() {
			break
		}
		n += 1 + len(level)
	}
	return n
}

func (n *trieNode) child(level string) *trieNode {
	if cow.Of(&n.children).Len() == 0 {
		return nil
	}
	child, _ := cow.Of(&n.children).Search(func(c *trieNode) int { return strings.Compare(c.first, level) })
	return child
}

func (n *trieNode) setChild(child *trieNode) {
	if cow.Of(&n.children).Len() == 0 {
		n.children = cow.NewSetField(func(a, b *trieNode) int { return strings.Compare(a.first, b.first) })
	}
	cow.Of(&n.children).Put(new(cow.Edit), child)
}

// withPath returns a copy of n with another path.
func (n trieNode) withPath(path string) *trieNode {
	n.path = strings.Clone(path) // a substring would keep a deleted filter in memory
	n.first = firstLevel(n.path)
	return &n
}

// find returns the node below n at which a filter with the remaining levels in path ends, or nil.
func (n *trieNode) find(path string) *trieNode {
	for {
		if n = n.child(firstLevel(path)); n == nil {
			return nil
		}
		rest, ok := strings.CutPrefix(path, n.path)
		switch {
		case ok && rest == "" && n.filter != "":
			return n
		case !ok || rest == "" || rest[0] != '/':
			return nil
		}
		path = rest[1:]
	}
}

// put adds a filter below n, which must not be shared.
func (n *trieNode) put(path, filter string, value any) {
	var child *trieNode
	if old := n.child(firstLevel(path)); old == nil {
		child = trieNode{}.withPath(path)
	} else if common := commonLevels(old.path, path); common < len(old.path) {
		child = trieNode{}.withPath(path[:common])
		child.setChild(old.withPath(old.path[common+1:]))
	} else {
		child = new(*old)
	}
	if len(child.path) == len(path) {
		child.filter, child.value = filter, value
	} else {
		child.put(path[len(child.path)+1:], filter, value)
	}
	n.setChild(child)
}

// delete removes a filter that is present below n, which must not be shared.
func (n *trieNode) delete(path string) {
	child := new(*n.child(firstLevel(path)))
	if len(child.path) == len(path) {
		child.filter, child.value = "", nil
	} else {
		child.delete(path[len(child.path)+1:])
	}
	switch {
	case child.filter != "" || cow.Of(&child.children).Len() > 1:
		n.setChild(child)
	case cow.Of(&child.children).Len() == 1:
		only := cow.Of(&child.children).At(0)
		n.setChild(only.withPath(child.path + "/" + only.path))
	default:
		cow.Of(&n.children).Delete(new(cow.Edit), child)
	}
}

func (n *trieNode) walk(yield func(*trieNode) bool) bool {
	if n.filter != "" && !yield(n) {
		return false
	}
	for i := range cow.Of(&n.children).Len() {
		if !cow.Of(&n.children).At(i).walk(yield) {
			return false
		}
	}
	return true
}

// match visits the children of n that match the remaining levels of a topic.
func (n *trieNode) match(topic levels, allowWildcards bool, hit func(*trieNode)) {
	var candidates [3]*trieNode
	if !topic.done {
		candidates[0] = n.child(firstLevel(topic.rest))
	}
	if allowWildcards {
		candidates[1], candidates[2] = n.child(oneLevel), n.child(anyLevels)
	}
	for _, child := range candidates {
		if rest := topic; child != nil && rest.consume(child.path) {
			if rest.done && child.filter != "" {
				hit(child)
			}
			child.match(rest, true, hit)
		}
	}
}

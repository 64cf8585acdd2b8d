package exchange

import (
	"iter"
	"slices"
	"strings"

	"warren/internal/cow"
)

// topicNode is a trie node for the patterns that share a prefix. Like a node of a cow.Set, it is modified in
// place by the edit that created it, and copied by other edits.
type topicNode[D any] struct {
	// requiredWords is a bit mask of the words that all patterns in this subtree require. Words may share a
	// bit, and some may be omitted.
	requiredWords uint64
	words         []uint64 // the compressed path: the words that must match before dests and children apply
	star, hash    *topicNode[D]
	children      cow.Map[*topicNode[D]] // for literal words, by ID
	dests         cow.Set[D]
	edit          *cow.Edit
}

// The IDs of '*' and '#'. Literal words have higher IDs.
const (
	oneWord uint64 = iota
	anyWords
)

// internedWord is a word that occurs in at least one pattern. IDs are never reused.
type internedWord struct {
	id   uint64
	refs int // occurrences in all patterns
}

func newTopicMatcher[D any](order func(a, b D) int) *topicMatcher[D] {
	return &topicMatcher[D]{order: order, vocabulary: newStringMap[internedWord](), lastWordID: anyWords}
}

func (t topicMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&t, changes)
}

func (t *topicMatcher[D]) add(e *cow.Edit, b *Binding[D]) {
	pattern := t.internWords(e, b.Key, 1)
	t.root = t.insert(e, t.root, pattern, b.Dest)
	t.depth = max(t.depth, len(pattern))
}

func (t *topicMatcher[D]) remove(e *cow.Edit, b *Binding[D]) {
	t.root = t.root.prune(e, t.internWords(e, b.Key, -1), b.Dest)
}

// internWords returns the word IDs of a pattern, and adds delta to their reference counts.
func (t *topicMatcher[D]) internWords(e *cow.Edit, pattern string, delta int) (ids []uint64) {
	if pattern == "" {
		return nil
	}
	ids = make([]uint64, 0, strings.Count(pattern, ".")+1)
	for word := range strings.SplitSeq(pattern, ".") {
		switch word {
		case "*":
			ids = append(ids, oneWord)
			continue
		case "#":
			if n := len(ids); n == 0 || ids[n-1] != anyWords { // "#.#" is "#"
				ids = append(ids, anyWords)
			}
			continue
		}
		w, known := t.vocabulary.get([]byte(word))
		if !known {
			t.lastWordID++
			w.id = t.lastWordID
		}
		w.refs += delta
		if w.refs > 0 {
			t.vocabulary.put(e, word, w)
		} else {
			t.vocabulary.delete(e, word)
		}
		ids = append(ids, w.id)
	}
	return ids
}

// mutable returns n if e may modify it, and a copy otherwise.
func (n *topicNode[D]) mutable(e *cow.Edit) *topicNode[D] {
	if n.edit == e {
		return n
	}
	clone := *n
	clone.edit = e
	return &clone
}

func (n *topicNode[D]) child(word uint64) *topicNode[D] {
	switch word {
	case oneWord:
		return n.star
	case anyWords:
		return n.hash
	}
	child, _ := n.children.Get(word)
	return child
}

// setChild sets the child of n for a word. A nil child removes it.
func (n *topicNode[D]) setChild(e *cow.Edit, word uint64, child *topicNode[D]) {
	switch {
	case word == oneWord:
		n.star = child
	case word == anyWords:
		n.hash = child
	case child == nil:
		n.children.Delete(e, word)
	default:
		n.children.Put(e, word, child)
	}
}

// insert adds the remaining words of a pattern to the subtree n, and returns its new root.
func (t *topicMatcher[D]) insert(e *cow.Edit, n *topicNode[D], pattern []uint64, dest D) *topicNode[D] {
	if n == nil {
		n = &topicNode[D]{edit: e, requiredWords: wordMask(pattern), words: pattern, dests: cow.NewSet(t.order)}
		n.dests.Put(e, dest)
		return n
	}
	n = n.mutable(e)
	commonLen := 0
	for commonLen < len(n.words) && commonLen < len(pattern) && n.words[commonLen] == pattern[commonLen] {
		commonLen++
	}
	if commonLen < len(n.words) {
		n = t.split(e, n, commonLen)
	}
	n.requiredWords &= wordMask(pattern)
	pattern = pattern[commonLen:]
	if len(pattern) == 0 {
		n.dests.Put(e, dest)
	} else {
		n.setChild(e, pattern[0], t.insert(e, n.child(pattern[0]), pattern[1:], dest))
	}
	return n
}

// split moves the first prefixLen words of n to a new parent, and returns the parent.
func (t *topicMatcher[D]) split(e *cow.Edit, n *topicNode[D], prefixLen int) *topicNode[D] {
	parent := &topicNode[D]{edit: e, requiredWords: n.requiredWords, words: n.words[:prefixLen], dests: cow.NewSet(t.order)}
	parent.setChild(e, n.words[prefixLen], n)
	n.words = n.words[prefixLen+1:]
	n.updateRequiredWords()
	return parent
}

// prune removes the remaining words of a pattern from the subtree n. It returns the new root, or nil if the
// subtree is empty.
func (n *topicNode[D]) prune(e *cow.Edit, pattern []uint64, dest D) *topicNode[D] {
	if n == nil || len(pattern) < len(n.words) || !slices.Equal(n.words, pattern[:len(n.words)]) {
		return n
	}
	n = n.mutable(e)
	pattern = pattern[len(n.words):]
	if len(pattern) == 0 {
		n.dests.Delete(e, dest)
	} else {
		n.setChild(e, pattern[0], n.child(pattern[0]).prune(e, pattern[1:], dest))
	}
	if n.dests.Len() == 0 && n.children.Len() == 0 && n.star == nil && n.hash == nil {
		return nil
	}
	n.updateRequiredWords()
	return n
}

// maxChildrenScanned limits the children that updateRequiredWords examines. A larger number of children
// rarely share a required word, and scanning them would make the cost of a change grow with the trie.
const maxChildrenScanned = 64

func (n *topicNode[D]) updateRequiredWords() {
	n.requiredWords = wordMask(n.words)
	if n.dests.Len() > 0 || n.children.Len() > maxChildrenScanned {
		return
	}
	common := ^uint64(0)
	for word, child := range n.children.All() {
		common &= bitOf(word) | child.requiredWords
	}
	for _, child := range [...]*topicNode[D]{n.star, n.hash} {
		if child != nil {
			common &= child.requiredWords
		}
	}
	n.requiredWords |= common
}

func wordMask(words []uint64) (mask uint64) {
	for _, word := range words {
		mask |= bitOf(word)
	}
	return mask
}

// bitOf returns a word's bit in a word mask. Wildcards have none.
func bitOf(word uint64) uint64 {
	if word <= anyWords {
		return 0
	}
	return 1 << (word % 64)
}

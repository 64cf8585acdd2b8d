package exchange

import (
	"bytes"
	"cmp"
	"math/bits"
	"slices"
)

// longKeyMatch is the state of matching a key of any number of words. Position i is the boundary before word i,
// counted from 0. Sets of positions are bitsets.
type longKeyMatch[D any] struct {
	words        []longWord // sorted by ID
	suffixWords  []uint64   // for each position, the mask of the words after it; see bitOf
	setLen       int        // length of a position set
	lastPos      int        // the position after the last word
	sets         []uint64   // for each trie level, the positions at which the path can end
	nodesVisited int
	hit          func(D)
}

// longWord is a word of the key that also occurs in a pattern.
type longWord struct {
	id        uint64
	positions []wordOccurrence
	set       []uint64 // positions as a bitset, if there are many
}

type wordOccurrence struct {
	id  uint64
	pos int
}

// matchLong matches a key of more than 63 words, and returns the number of trie nodes visited.
func (t *topicMatcher[D]) matchLong(key []byte, hit func(D)) (visited int) {
	occurrences, last := t.splitKey(key)
	m := longKeyMatch[D]{lastPos: last, setLen: last/64 + 1, hit: hit, suffixWords: make([]uint64, last+1)}
	for _, w := range occurrences {
		m.suffixWords[w.pos] = bitOf(w.id)
	}
	for pos := last - 1; pos >= 0; pos-- {
		m.suffixWords[pos] |= m.suffixWords[pos+1]
	}
	m.words = distinctWords(occurrences, m.setLen)
	m.sets = make([]uint64, (t.depth+1)*m.setLen)
	m.sets[0] = 1
	m.visit(t.root, 0)
	return m.nodesVisited
}

// splitKey returns the words of key that occur in patterns, and the total number of words.
func (t *topicMatcher[D]) splitKey(key []byte) (occurrences []wordOccurrence, words int) {
	for more := len(key) > 0; more; words++ {
		var word []byte
		word, key, more = bytes.Cut(key, dot)
		if w, known := t.vocabulary.get(word); known {
			occurrences = append(occurrences, wordOccurrence{w.id, words})
		}
	}
	return occurrences, words
}

// distinctWords groups occurrences by word.
func distinctWords(occurrences []wordOccurrence, size int) (words []longWord) {
	slices.SortFunc(occurrences, func(a, b wordOccurrence) int {
		return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.pos, b.pos))
	})
	for len(occurrences) > 0 {
		w, count := longWord{id: occurrences[0].id}, 1
		for count < len(occurrences) && occurrences[count].id == w.id {
			count++
		}
		w.positions, occurrences = occurrences[:count], occurrences[count:]
		if count > 2*size { // keeps the total size of the sets linear in the key
			w.set = make([]uint64, size)
			for _, p := range w.positions {
				w.set[p.pos/64] |= 1 << (p.pos % 64)
			}
		}
		words = append(words, w)
	}
	return words
}

func (m *longKeyMatch[D]) positionSet(level int) []uint64 {
	return m.sets[level*m.setLen : (level+1)*m.setLen]
}

// visit matches a node and its subtree.
func (m *longKeyMatch[D]) visit(n *topicNode[D], level int) {
	m.nodesVisited++
	positions := m.positionSet(level)
	if n.requiredWords&^m.suffixWords[firstPosition(positions)] != 0 {
		return
	}
	for _, word := range n.words {
		next := m.positionSet(level + 1)
		if !m.followPattern(word, positions, next) {
			return
		}
		level, positions = level+1, next
	}
	if positions[m.lastPos/64]>>(m.lastPos%64)&1 != 0 {
		visitAll(&n.dests, m.hit)
	}
	if n.hash != nil {
		m.followAnyWords(positions, m.positionSet(level+1))
		m.visit(n.hash, level+1)
	}
	if n.star != nil && m.followOneWord(positions, m.positionSet(level+1)) {
		m.visit(n.star, level+1)
	}
	if n.children.Len() == 0 {
		return
	}
	if len(m.words) > maxDirectLookups && n.children.Len() < len(m.words) {
		for word, child := range n.children.All() {
			if i, ok := slices.BinarySearchFunc(m.words, word, longWord.compare); ok && m.followLiteral(&m.words[i], positions, m.positionSet(level+1)) {
				m.visit(child, level+1)
			}
		}
		return
	}
	for i := range m.words {
		if child, ok := n.children.Get(m.words[i].id); ok && m.followLiteral(&m.words[i], positions, m.positionSet(level+1)) {
			m.visit(child, level+1)
		}
	}
}

// maxDirectLookups is the number of distinct key words up to which visit always looks up each word among a
// node's children. With more words, it iterates over the children instead if there are fewer of them.
const maxDirectLookups = 8

// followPattern sets next to the positions reachable by one pattern word, and reports whether there are any.
func (m *longKeyMatch[D]) followPattern(word uint64, positions, next []uint64) bool {
	switch word {
	case oneWord:
		return m.followOneWord(positions, next)
	case anyWords:
		m.followAnyWords(positions, next)
		return true
	}
	i, ok := slices.BinarySearchFunc(m.words, word, longWord.compare)
	return ok && m.followLiteral(&m.words[i], positions, next)
}

func (w longWord) compare(id uint64) int { return cmp.Compare(w.id, id) }

// followAnyWords sets next to the positions reachable by '#'.
func (m *longKeyMatch[D]) followAnyWords(positions, next []uint64) {
	reached := uint64(0)
	for i, set := range positions {
		next[i] = reached | set | -set // the lowest bit and all above it
		if set != 0 {
			reached = ^uint64(0)
		}
	}
	m.trim(next)
}

// followOneWord sets next to the positions reachable by '*', and reports whether there are any.
func (m *longKeyMatch[D]) followOneWord(positions, next []uint64) bool {
	carry := uint64(0)
	for i, set := range positions {
		next[i] = set<<1 | carry
		carry = set >> 63
	}
	m.trim(next)
	return isNonEmpty(next)
}

// followLiteral sets next to the positions reachable by w, and reports whether there are any.
func (m *longKeyMatch[D]) followLiteral(w *longWord, positions, next []uint64) bool {
	if w.set != nil {
		for i := range positions {
			next[i] = positions[i] & w.set[i]
		}
		return m.followOneWord(next, next)
	}
	clear(next)
	for _, p := range w.positions {
		if positions[p.pos/64]>>(p.pos%64)&1 != 0 {
			next[(p.pos+1)/64] |= 1 << ((p.pos + 1) % 64)
		}
	}
	return isNonEmpty(next)
}

// firstPosition returns the lowest position in a non-empty set.
func firstPosition(set []uint64) int {
	i := 0
	for set[i] == 0 {
		i++
	}
	return i*64 + bits.TrailingZeros64(set[i])
}

// trim clears the positions beyond the end of the key.
func (m *longKeyMatch[D]) trim(set []uint64) { set[m.setLen-1] &= ^uint64(0) >> (63 - m.lastPos%64) }

func isNonEmpty(set []uint64) bool {
	for _, part := range set {
		if part != 0 {
			return true
		}
	}
	return false
}

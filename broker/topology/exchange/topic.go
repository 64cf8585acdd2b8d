package exchange

import (
	"bytes"
	"math/bits"
	"strings"
)

// topicMatcher matches the '.'-separated words of the routing key against patterns in which '*' is one word and '#'
// is zero or more (AMQP 0-9-1 §3.1.3.3). Empty words count, and the empty key has no words, as in RabbitMQ.
//
// The patterns form a trie. A match visits each node at most once, so overlapping patterns cause no
// backtracking.
type topicMatcher[D any] struct {
	root       *topicNode[D]           // nil without patterns
	depth      int                     // word count of the longest pattern ever added
	vocabulary stringMap[internedWord] // the words that occur in patterns
	lastWordID uint64                  // the highest ID assigned
	order      func(a, b D) int
}

// HashesMax is the number of '#' allowed in a pattern. RabbitMQ rejects more since 4.3.5.
const HashesMax = 2

// CountHashes counts the words of a pattern that are '#'.
func CountHashes(pattern string) (n int) {
	for word := range strings.SplitSeq(pattern, ".") {
		if word == "#" {
			n++
		}
	}
	return n
}

func (t *topicMatcher[D]) Match(m Message[D], hit func(D)) {
	for _, key := range m.Keys() {
		t.MatchKey(key, hit)
	}
}

// MatchKey returns the number of trie nodes visited.
func (t *topicMatcher[D]) MatchKey(key []byte, hit func(D)) (visited int) {
	var buf [8]topicWord // on the stack for usual keys
	words, last := buf[:0], 0
	if t.root == nil {
		return 0
	}
	m := shortKeyMatch[D]{hit: hit}
	for rest, more := key, len(key) > 0; more; last++ {
		var word []byte
		word, rest, more = bytes.Cut(rest, dot)
		if last == 63 {
			return t.matchLong(key, hit)
		}
		if w, known := t.vocabulary.get(word); known {
			words = addWord(words, w.id, last)
			m.suffixWords[last] = bitOf(w.id)
		}
	}
	m.words, m.lastPos = words, last
	for pos := last - 1; pos >= 0; pos-- {
		m.suffixWords[pos] |= m.suffixWords[pos+1]
	}
	m.visit(t.root, 1)
	return m.nodesVisited
}

var dot = []byte{'.'}

// shortKeyMatch is the state of matching a key of up to 63 words. Position i is the boundary before word i,
// counted from 0. Sets of positions are bitmasks.
type shortKeyMatch[D any] struct {
	words        []topicWord
	suffixWords  [64]uint64 // for each position, the mask of the words after it; see bitOf
	lastPos      int        // the position after the last word
	nodesVisited int
	hit          func(D)
}

// topicWord is a word of the key that also occurs in a pattern.
type topicWord struct {
	id        uint64
	positions uint64 // the positions after its occurrences
}

func addWord(words []topicWord, id uint64, pos int) []topicWord {
	for i := range words {
		if words[i].id == id {
			words[i].positions |= 2 << pos
			return words
		}
	}
	return append(words, topicWord{id, 2 << pos})
}

// visit matches a node and its subtree. positions is the set of positions at which the path to the node can
// end.
func (m *shortKeyMatch[D]) visit(n *topicNode[D], positions uint64) {
	m.nodesVisited++
	if n.requiredWords&^m.suffixWords[bits.TrailingZeros64(positions)] != 0 {
		return
	}
	for _, word := range n.words {
		positions = m.followWord(word, positions)
		if positions == 0 {
			return
		}
	}
	if positions>>m.lastPos&1 != 0 {
		visitAll(&n.dests, m.hit)
	}
	if n.hash != nil {
		m.visit(n.hash, m.followWord(anyWords, positions))
	}
	positions = m.followWord(oneWord, positions)
	if positions == 0 {
		return
	}
	if n.star != nil {
		m.visit(n.star, positions)
	}
	if n.children.Len() == 0 {
		return
	}
	for _, w := range m.words {
		if next := positions & w.positions; next != 0 {
			if child, ok := n.children.Get(w.id); ok {
				m.visit(child, next)
			}
		}
	}
}

// followWord returns the positions reachable from the given positions by one pattern word.
func (m *shortKeyMatch[D]) followWord(word, positions uint64) uint64 {
	validMask := uint64(2)<<m.lastPos - 1
	switch word {
	case oneWord:
		return positions << 1 & validMask
	case anyWords:
		return (positions | -positions) & validMask // the lowest position and all later ones
	}
	for i := range m.words {
		if m.words[i].id == word {
			return positions << 1 & m.words[i].positions
		}
	}
	return 0
}

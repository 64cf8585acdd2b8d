package filter

import (
	"bytes"
	"errors"
	"slices"
	"unicode/utf8"
)

// The wildcards of a pattern, among its characters.
const (
	anyCharacter rune = -1 - iota // _
	anySequence                   // %
)

// pattern is the right side of LIKE.
type pattern struct {
	prefix, suffix []byte     // the text before the first wildcard, and after the last
	wildcards      bool       // without them, prefix is the whole pattern
	middle         *automaton // matches what is between prefix and suffix; nil if anything does
}

// parsePattern compiles a pattern of at most charactersMax characters. escape is negative if there is none.
func parsePattern(text string, escape rune) (*pattern, error) {
	var elements []rune
	escaped := false
	for _, r := range text {
		switch {
		case escaped:
			escaped = false
		case r == escape:
			escaped = true
			continue
		case r == '_':
			r = anyCharacter
		case r == '%':
			r = anySequence
		}
		elements = append(elements, r)
	}
	if escaped {
		return nil, errors.New("the pattern ends with its escape character")
	}
	first := slices.IndexFunc(elements, func(r rune) bool { return r < 0 })
	if first < 0 {
		return &pattern{prefix: []byte(string(elements))}, nil
	}
	end := len(elements)
	for elements[end-1] >= 0 {
		end--
	}
	p := &pattern{prefix: []byte(string(elements[:first])), suffix: []byte(string(elements[end:])), wildcards: true}
	if middle := elements[first:end]; len(middle) > 1 || middle[0] != anySequence {
		p.middle = newAutomaton(middle)
	}
	return p, nil
}

func (p *pattern) matches(text []byte) bool {
	text, ok := bytes.CutPrefix(text, p.prefix)
	if !ok || !p.wildcards {
		return ok && len(text) == 0
	}
	text, ok = bytes.CutSuffix(text, p.suffix)
	return ok && (p.middle == nil || p.middle.matches(text))
}

// automaton matches a pattern without backtracking, by the shift-and algorithm. State i means that the text so
// far matches the first i elements other than %. A set of states has one bit for each, so a character of the
// text takes one step for every 64 elements.
type automaton struct {
	final   int
	loops   []uint64            // the states that % follows, which every character keeps
	any     []uint64            // the states that every character enters from the previous one
	literal map[rune][]stateSet // the states that one character enters from the previous one
}

// stateSet is one word of a sparse set of states.
type stateSet struct {
	word int
	bits uint64
}

const stateWordsMax = charactersMax/64 + 1

func newAutomaton(elements []rune) *automaton {
	words := len(elements)/64 + 1
	a := &automaton{loops: make([]uint64, words), any: make([]uint64, words), literal: map[rune][]stateSet{}}
	for _, r := range elements {
		if r != anySequence {
			a.final++
		}
		word, bit := a.final/64, uint64(1)<<(a.final%64)
		switch sets := a.literal[r]; {
		case r == anySequence:
			a.loops[word] |= bit
		case r == anyCharacter:
			a.any[word] |= bit
		case len(sets) > 0 && sets[len(sets)-1].word == word:
			sets[len(sets)-1].bits |= bit
		default:
			a.literal[r] = append(sets, stateSet{word, bit})
		}
	}
	return a
}

func (a *automaton) matches(text []byte) bool {
	var states, advanced [stateWordsMax]uint64
	states[0] = 1
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		text = text[size:]
		var carry uint64
		for i, loops := range a.loops {
			advanced[i], carry = states[i]<<1|carry, states[i]>>63
			states[i] = states[i]&loops | advanced[i]&a.any[i]
		}
		for _, s := range a.literal[r] {
			states[s.word] |= advanced[s.word] & s.bits
		}
	}
	return states[a.final/64]>>(a.final%64)&1 != 0
}

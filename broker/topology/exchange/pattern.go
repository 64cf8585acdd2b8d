package exchange

import "cmp"

// Pattern is one binding key of a topic exchange, for matching keys without an exchange. It is immutable.
type Pattern struct{ matcher Patterns[int] }

// NewPattern compiles a binding key.
func NewPattern(bindingKey string) *Pattern {
	var empty Matcher[int] = newTopicMatcher(cmp.Compare[int])
	matcher := empty.Change(func(add func(Binding[int], bool) bool) { add(Binding[int]{Key: bindingKey}, true) })
	return &Pattern{matcher.(Patterns[int])}
}

// Matches reports whether a routing key matches the pattern.
func (p *Pattern) Matches(key []byte) (matches bool) {
	p.matcher.MatchKey(key, func(int) { matches = true })
	return matches
}

package history

import (
	"regexp"
	"slices"
	"strings"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
)

const (
	// Shorter words differ by a letter, or by the order of two, without being misspelt: "de" and "dk", "put" and "get".
	misspeltBytesMin = 5
	swappedBytesMin  = 4

	digits = "0123456789"
)

var (
	wordPattern = regexp.MustCompile(`[\pL\pN]+`)
	// ownQueuePattern matches the names that the broker and Spring AMQP generate for a client's own queue.
	ownQueuePattern = regexp.MustCompile(`^(amq\.gen|amq\.rabbitmq\.reply-to\.|spring\.gen-)|\.anonymous\.`)
)

// looksGenerated reports whether a name has a part that no person has chosen, such as a UUID or the number of a process.
func looksGenerated(name string) bool {
	return ownQueuePattern.MatchString(name) || slices.ContainsFunc(wordPattern.FindAllString(name, -1), isIdentifier)
}

func isIdentifier(word string) bool {
	count := 0
	for _, c := range word {
		if strings.ContainsRune(digits, c) {
			count++
		}
	}

	isHex := strings.Trim(word, digits+"abcdefABCDEF") == ""
	return count >= 4 || count > 0 && (isHex && len(word) >= 6 || len(word) >= 16)
}

// bindingKeys compares routing keys with the keys of some bindings of one exchange.
type bindingKeys struct {
	exchangeType string
	keys         map[string]bool
	patterns     []*exchange.Pattern
	byLetters    map[string]string // the keys without wildcards, by lettersOf
	words        []string
	hasWord      map[string]bool
}

func newBindingKeys(x *meta.Exchange) *bindingKeys {
	return &bindingKeys{exchangeType: x.Type, keys: map[string]bool{}, byLetters: map[string]string{}, hasWord: map[string]bool{}}
}

func (k *bindingKeys) routesByKey() bool {
	return k.exchangeType == "direct" || k.exchangeType == "topic"
}

func (k *bindingKeys) add(key string) {
	if k.keys[key] {
		return
	}
	k.keys[key] = true

	words := wordPattern.FindAllString(key, -1)
	if k.exchangeType == "topic" && strings.ContainsAny(key, "*#") {
		k.patterns = append(k.patterns, exchange.NewPattern(key))
	} else {
		k.byLetters[lettersOf(words)] = key
	}

	for _, word := range words {
		if !k.hasWord[word] && !isIdentifier(word) {
			k.hasWord[word], k.words = true, append(k.words, word)
		}
	}
}

// lettersOf returns a key without its case and its separators. Those between numbers remain, since 1.23 is not 12.3.
func lettersOf(words []string) string {
	var b strings.Builder
	for _, word := range words {
		if strings.ContainsAny(word[:1], digits) {
			b.WriteByte('.')
		}
		b.WriteString(strings.ToLower(word))
	}
	return b.String()
}

// mayMatch reports whether one of the bindings matches a key, or could if the exchange does not route by keys.
func (k *bindingKeys) mayMatch(key string) bool {
	if !k.routesByKey() {
		return len(k.keys) > 0
	}
	return k.keys[key] || slices.ContainsFunc(k.patterns, func(p *exchange.Pattern) bool { return p.Matches([]byte(key)) })
}

// correct returns the matching key that an unroutable one probably means, or "".
func (k *bindingKeys) correct(key string) string {
	if !k.routesByKey() || k.mayMatch(key) {
		return ""
	}

	letters := lettersOf(wordPattern.FindAllString(key, -1))
	if bound := k.byLetters[letters]; bound != "" && len(letters) >= misspeltBytesMin {
		return bound
	}

	for _, at := range wordPattern.FindAllStringIndex(key, -1) {
		for _, word := range k.words {
			if !isMisspelling(key[at[0]:at[1]], word) {
				continue
			}
			if corrected := key[:at[0]] + word + key[at[1]:]; k.mayMatch(corrected) {
				return corrected
			}
		}
	}
	return ""
}

// isMisspelling reports whether two words differ by one slip of the hand. typo.Edits cannot tell: two swapped letters
// have the same distance as "locked" and "unlocked", which are different events.
func isMisspelling(a, b string) bool {
	length := max(len(a), len(b))
	if a == b || length < swappedBytesMin || length-min(len(a), len(b)) > 1 {
		return false
	}
	if strings.EqualFold(a, b) {
		return true
	}

	if length >= misspeltBytesMin && (a+"s" == b || a == b+"s") {
		return true
	}

	isAtStart := a[0] != b[0]
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	isAtEnd := a == "" || b == ""
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}

	switch {
	case strings.ContainsAny(a, digits), strings.ContainsAny(b, digits):
		return false
	case len(a) == 2 && len(b) == 2:
		return a[0] == b[1] && a[1] == b[0]
	}

	// A replaced letter, or one more at either end, often makes another word: "starred", "blocked".
	return len(a)+len(b) == 1 && !isAtStart && !isAtEnd && length >= misspeltBytesMin
}

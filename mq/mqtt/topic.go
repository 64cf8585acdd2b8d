package mqtt

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"warren/mq/fieldtable"
)

// textBytesMax bounds a string or binary value in a packet.
const textBytesMax = 1<<16 - 1

// The wildcards of a filter (MQTT 5.0 §4.7.1).
const (
	oneLevel  = "+"
	anyLevels = "#"
	wildcards = oneLevel + anyLevels
)

const sharedPrefix = "$share/"

// CheckTopic returns an error unless a message may have this topic.
func CheckTopic(topic string) error {
	if HasWildcard(topic) {
		return errors.New("a topic must not contain '+' or '#'; only filters have wildcards")
	}
	return checkText("topic", topic)
}

// CheckFilter returns an error unless filter is a topic filter.
func CheckFilter(filter string) error {
	for l := (levels{rest: filter}); !l.done; {
		switch level := l.next(); {
		case level == anyLevels && !l.done:
			return errors.New("'#' must be the last level of a filter")
		case len(level) > 1 && HasWildcard(level):
			return errors.New("'+' and '#' must fill a whole level of a filter, as in 'a/+/b/#'")
		}
	}
	return checkText("filter", filter)
}

func checkText(kind, s string) error {
	if s == "" || !isText(s) {
		return fmt.Errorf("a %s must have 1 to %d bytes of UTF-8, without U+0000", kind, textBytesMax)
	}
	return nil
}

// isText reports whether a packet can hold s as a string.
func isText(s string) bool {
	return len(s) <= textBytesMax && strings.IndexByte(s, 0) < 0 && utf8.ValidString(s)
}

// SplitShared checks the filter of a subscription, and splits "$share/GROUP/FILTER". For any other filter, group
// is empty.
func SplitShared(s string) (group, filter string, err error) {
	rest, isShared := strings.CutPrefix(s, sharedPrefix)
	if !isShared {
		return "", s, CheckFilter(s)
	}
	group, filter, _ = strings.Cut(rest, "/")
	if group == "" || filter == "" || HasWildcard(group) {
		return "", "", errors.New("a shared subscription must have the form $share/GROUP/FILTER, without wildcards in GROUP")
	}
	return group, filter, CheckFilter(s)
}

// HasWildcard reports whether a filter can match more than one topic.
func HasWildcard(filter string) bool { return strings.ContainsAny(filter, wildcards) }

// Match reports whether a valid filter matches a topic.
func Match(filter, topic string) bool {
	if isReserved(topic) && !isReserved(filter) {
		return false
	}
	l := levels{rest: topic}
	return l.consume(filter) && l.done
}

// isReserved reports whether a topic is hidden from filters that begin with a wildcard (MQTT 5.0 §4.7.2).
func isReserved(topic string) bool { return strings.HasPrefix(topic, "$") }

// levels is a position in a topic or filter. An empty rest is one empty level, unless done is set.
type levels struct {
	rest string
	done bool
}

func (l *levels) next() string {
	level, rest, more := strings.Cut(l.rest, "/")
	l.rest, l.done = rest, !more
	return level
}

// consume advances over the levels that a filter, or a part of one, matches. It returns false on a mismatch.
func (l *levels) consume(filter string) bool {
	for f := (levels{rest: filter}); !f.done; {
		switch want := f.next(); {
		case want == anyLevels:
			*l = levels{done: true}
		case l.done, l.next() != want && want != oneLevel:
			return false
		}
	}
	return true
}

// RoutingKey returns the routing key of a topic, or the binding key of a filter. It is cut to the length of a
// short string, between two characters.
func RoutingKey(topic string) string {
	if end := fieldtable.ShortStringMax; len(topic) > end {
		for end > 0 && !utf8.RuneStart(topic[end]) {
			end--
		}
		topic = topic[:end]
	}
	return translateTopic(topic)
}

func translateTopic(topic string) string {
	return strings.ReplaceAll(strings.ReplaceAll(topic, "/", "."), oneLevel, "*")
}

// TopicOfKey returns the topic of a routing key. The result is valid for any key: bytes that a topic must not
// contain are percent-encoded, and the empty key becomes "/".
func TopicOfKey(key string) string {
	if key == "" {
		return "/"
	}
	return EscapeTopic(restoreNamespace(strings.ReplaceAll(key, ".", "/")))
}

// EscapeTopic percent-encodes the wildcards in a topic, and the characters for which a client may close its connection.
func EscapeTopic(topic string) string {
	if !strings.ContainsFunc(topic, needsEscape) {
		return topic
	}
	var b []byte
	for topic != "" {
		r, size := utf8.DecodeRuneInString(topic)
		if needsEscape(r) {
			b = fmt.Appendf(b, "%%%02X", topic[0])
			for _, c := range []byte(topic[1:size]) {
				b = fmt.Appendf(b, "%%%02X", c)
			}
		} else {
			b = append(b, topic[:size]...)
		}
		topic = topic[size:]
	}
	return string(b)
}

// needsEscape reports whether r is a wildcard, or a character for which a client may close its connection (MQTT 5.0
// §1.5.4). Invalid UTF-8 appears as utf8.RuneError.
func needsEscape(r rune) bool {
	return r == '+' || r == '#' || r == utf8.RuneError || unicode.IsControl(r) || 0xFDD0 <= r && r <= 0xFDEF || r&0xFFFE == 0xFFFE
}

// FilterOfKey returns the filter of a binding key. It is not valid for every key, such as "#.a".
func FilterOfKey(key string) string {
	words := strings.Split(key, ".")
	for i, word := range words {
		if word == "*" {
			words[i] = oneLevel
		}
	}
	return restoreNamespace(strings.Join(words, "/"))
}

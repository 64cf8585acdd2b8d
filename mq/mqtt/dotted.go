package mqtt

import (
	"strings"

	"warren/mq"
	"warren/mq/format"
)

// A dot in a routing key may stand for a slash or for a dot. A message that has only its key, such as
// "hosts.10.0.0.7", therefore also matches the dotted filter "hosts/10.0.0.7". Its topic is then respelled with the
// dots of that filter, because clients dispatch a message by matching its topic against their filters. A wildcard
// still matches whole words, so a filter matches no key that its binding key would not match.

// HasExactTopic reports whether a stored message has the topic that an MQTT client gave it, which is never respelled.
func HasExactTopic(c mq.Content) bool {
	if !format.MayContain(c, Header) {
		return false
	}
	headers := format.Headers(c)
	if topic, ok := readFields(headers).String(fieldTopic); ok {
		return IsKeyOf(string(c.RoutingKey()), topic)
	}
	_, hasHeader := headers.Get(Header)
	return hasHeader && !isDeadLetter(headers)
}

// WithExactTopic returns the message of an MQTT client in a form that no dotted filter can match by its key.
func WithExactTopic(c mq.Content) mq.Content {
	topic := Topic(c)
	if HasExactTopic(c) || !strings.Contains(topic, "/") {
		return c
	}
	return format.WithHeader(c, Header, mq.Table{{Key: fieldTopic, Value: topic}})
}

// Respell returns a result of TopicOfKey with the dots of a filter. ok is set if the filter matches only in that
// spelling. Topic permissions apply to the key, so both spellings must have the same one.
func (f KeyFormat) Respell(topic, filter string) (respelled string, ok bool) {
	respelled = copyDots(topic, filter)
	if respelled == topic || !Match(filter, respelled) {
		return "", false
	}
	keyIsSparkplug := hasNamespace(topic, ".")
	if keyIsSparkplug != hasNamespace(respelled, ".") && (keyIsSparkplug || f.Sparkplug) {
		return "", false
	}
	return respelled, true
}

// copyDots replaces the slashes of a topic that are aligned with the dots of a filter.
func copyDots(topic, filter string) string {
	if !isDotted(filter) {
		return topic
	}
	respelled, at := []byte(topic), 0
	for i := 0; i < len(filter) && at < len(topic); i++ {
		if filter[i] == oneLevel[0] {
			at += len(firstLevel(topic[at:]))
			continue
		}
		if filter[i] == '.' && topic[at] == '/' {
			respelled[at] = '.'
		}
		at++
	}
	return string(respelled)
}

func isDotted(filter string) bool { return strings.Contains(filter, ".") }

// HasDotted reports whether any filter contains a dot.
func (t *Trie[V]) HasDotted() bool { return t.dottedCount > 0 }

// MatchDotted calls hit once for each filter that matches a result of TopicOfKey only if that is respelled. The
// caller must confirm each match with KeyFormat.Respell.
func (t *Trie[V]) MatchDotted(topic string, hit func(filter string, value V)) {
	if !t.HasDotted() {
		return
	}
	t.root.matchDotted(levels{rest: topic}, translateTopic(topic), func(n *trieNode) {
		if _, ok := (KeyFormat{}).Respell(topic, n.filter); ok {
			value, _ := n.value.(V)
			hit(n.filter, value)
		}
	})
}

// matchDotted is like match, but a level of a filter may span several levels of the topic. key is the whole topic
// with dots for its slashes.
func (n *trieNode) matchDotted(topic levels, key string, hit func(*trieNode)) {
	visit := func(child *trieNode) {
		if child == nil {
			return
		}
		rest := levels{rest: copyDots(topic.rest, child.path), done: topic.done}
		if !rest.consume(child.path) {
			return
		}
		if rest.done && child.filter != "" {
			hit(child)
		}
		child.matchDotted(rest, key, hit)
	}
	words := key[len(key)-len(topic.rest):]
	for l, end := topic, 0; !l.done; end++ {
		end += len(l.next())
		visit(n.child(words[:end]))
	}
	visit(n.child(oneLevel))
	visit(n.child(anyLevels))
}

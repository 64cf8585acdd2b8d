package mqtt

import "strings"

// KeyFormat selects how topics become routing keys. Keys of either format are understood, so the setting may change
// while messages and bindings are stored.
type KeyFormat struct {
	// Sparkplug keeps a namespace such as spBv1.0 in one word of the key, by writing its dot as sparkplugDot.
	Sparkplug bool
}

const sparkplugDot = "___"

// RoutingKey is the function RoutingKey for a format.
func (f KeyFormat) RoutingKey(topic string) string {
	if f.Sparkplug && hasNamespace(topic, ".") {
		topic = strings.Replace(topic, ".", sparkplugDot, 1)
	}
	return RoutingKey(topic)
}

// IsKeyOf reports whether key is the routing key of a topic or a filter in any format.
func IsKeyOf(key, topic string) bool {
	return key == RoutingKey(topic) || key == KeyFormat{Sparkplug: true}.RoutingKey(topic)
}

// restoreNamespace undoes KeyFormat.Sparkplug in a topic or a filter that was made from a key.
func restoreNamespace(topic string) string {
	if hasNamespace(topic, sparkplugDot) {
		return strings.Replace(topic, sparkplugDot, ".", 1)
	}
	return topic
}

// hasNamespace reports whether a topic begins with spAv or spBv, a number, dot, a number and a slash.
func hasNamespace(topic, dot string) bool {
	if !strings.HasPrefix(topic, "spAv") && !strings.HasPrefix(topic, "spBv") {
		return false
	}
	rest := topic[len("spAv"):]
	for _, separator := range [...]string{dot, "/"} {
		afterDigits := strings.TrimLeft(rest, "0123456789")
		if len(afterDigits) == len(rest) || !strings.HasPrefix(afterDigits, separator) {
			return false
		}
		rest = afterDigits[len(separator):]
	}
	return true
}

package resource

import (
	"hash/fnv"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
)

// A properties key identifies a binding among its siblings: those between the same source and destination. It is the
// escaped routing key, and a suffix with a hash if that is not enough. Only the first part, and "~" for no key and no
// arguments, match RabbitMQ's.
//
// Some clients escape the key again for a path. Others append it as it is, so that the router unescapes it once too
// often. Tools store these keys, so a key that was once listed must always name its binding.

// emptyPropertiesKey stands for no routing key and no arguments, because a path segment cannot be empty.
const emptyPropertiesKey = "~"

// propertiesKey returns the key that lists show. hasSibling reports whether a sibling has a routing key.
func propertiesKey(b *meta.Binding, hasSibling func(routingKey string) bool) string {
	// Clients and servers remove these segments from a path.
	isDotSegment := len(b.Args) == 0 && (b.Key == "." || b.Key == "..")
	other := mistakenRoutingKey(b.Key)
	if isDotSegment || other != b.Key && hasSibling(other) {
		return escapeRoutingKey(b.Key) + distinctSuffix(b)
	}
	return shortPropertiesKey(b)
}

func shortPropertiesKey(b *meta.Binding) string {
	if b.Key == "" && len(b.Args) == 0 {
		return emptyPropertiesKey
	}
	return escapeRoutingKey(b.Key) + argumentsSuffix(b)
}

func escapeRoutingKey(key string) string { return escapeTildes(url.QueryEscape(key)) }

func escapeTildes(text string) string { return strings.ReplaceAll(text, "~", "%7E") }

// unescapedOnce returns what the router makes of an escaped routing key that was appended as it is.
func unescapedOnce(routingKey string) string { return strings.ReplaceAll(routingKey, " ", "+") }

// mistakenRoutingKey returns the routing key for which this one can be mistaken, such as "#" for "%23" and "a b" for
// "a+b". Most keys return themselves.
func mistakenRoutingKey(key string) string {
	if key == emptyPropertiesKey {
		return ""
	}
	other, err := url.QueryUnescape(key)
	if err != nil {
		return key
	}
	return other
}

// argumentsSuffix distinguishes the siblings that have one routing key.
func argumentsSuffix(b *meta.Binding) string {
	if len(b.Args) == 0 {
		return ""
	}
	return hashSuffix(api.Properties(b.Args))
}

// distinctSuffix also distinguishes routing keys, and no escaping changes it.
func distinctSuffix(b *meta.Binding) string {
	return hashSuffix(append(api.Properties(b.Args), b.Key...))
}

func hashSuffix(text []byte) string {
	h := fnv.New64a()
	h.Write(text)
	return "~" + strconv.FormatUint(h.Sum64(), 36)
}

// findByPropertiesKey returns the sibling that a path segment names, or nil. raw is the segment before the router
// unescaped it. If the segment fits several siblings, the most literal reading wins.
func findByPropertiesKey(siblings []*meta.Binding, segment, raw string) *meta.Binding {
	for _, key := range []string{segment, raw} {
		at := slices.IndexFunc(siblings, func(b *meta.Binding) bool { return shortPropertiesKey(b) == key })
		if at >= 0 {
			return siblings[at]
		}
	}

	spellings := []func(routingKey string) string{
		escapeRoutingKey,
		func(key string) string { return key },
		escapeTildes, // as RabbitMQ's topology operator sends it
		unescapedOnce,
	}
	for _, spell := range spellings {
		for _, b := range siblings {
			suffix, hasPrefix := strings.CutPrefix(segment, spell(b.Key))
			if hasPrefix && (suffix == argumentsSuffix(b) || suffix == distinctSuffix(b)) {
				return b
			}
		}
	}
	return nil
}

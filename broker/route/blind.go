package route

import (
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// ForDownstream returns a message of a federation link's queue as the queue's consumers see it. The
// downstream broker routes the message again, so it needs the BCC (blind) keys that brought the message here.
//
// Any user can declare such a queue, so the result must reveal no more about the keys than a user could learn
// by binding to a dead-letter exchange. A BCC key is included only if it matches a binding of the link that
// the other keys do not match. Its words are masked unless a matching binding contains them, so the masked
// key matches the same bindings of the link. If the link's relay exchange has lost all bindings, the message
// is marked; see format.AwaitsBindings.
func (r *Router) ForDownstream(v *meta.View, q *meta.Queue, c mq.Content) mq.Content {
	withoutBCC, headers := format.HideBlindKeys(c), format.Headers(c)
	bccKeys, relays := format.BlindKeys(headers), format.RelaysOf(q.Name)
	x, hasRelay := findRelaySource(v, q.VHost, relays)
	if x == nil && hasRelay && len(bccKeys) > 0 {
		return format.AwaitingBindings(withoutBCC)
	}
	if x == nil {
		return withoutBCC
	}
	compiled, err := r.exchanges.get(x)
	if err != nil || compiled.rules.kind != "direct" && compiled.rules.kind != "topic" {
		return withoutBCC
	}
	matched := map[*meta.Binding]bool{}
	// addMatches adds the bindings of the link that keys match to matched, and returns their words.
	addMatches := func(keys ...[]byte) (words []string) {
		compiled.matchKeys(r.newWalk(v, q.VHost, c, keys), func(b *meta.Binding) {
			if b.ToExchange && slices.Contains(relays, b.Destination) {
				matched[b], words = true, append(words, strings.Split(b.Key, ".")...)
			}
		})
		return words
	}
	addMatches(format.RoutingKeys(c, headers)...)
	var maskedKeys []any
	for _, key := range bccKeys {
		countBefore := len(matched)
		if words := addMatches(key); len(matched) > countBefore {
			maskedKeys = append(maskedKeys, maskKey(string(key), words))
		}
	}
	return format.WithBlindKeys(withoutBCC, maskedKeys)
}

// findRelaySource returns the exchange that a link's relay exchanges are bound to, or nil, and whether any relay
// exists. The message's own exchange cannot be used, because it may have been published to a different one.
func findRelaySource(v *meta.View, vhost string, relays []string) (_ *meta.Exchange, hasRelay bool) {
	for _, relay := range relays {
		for b := range v.BindingsToExchange(vhost, relay) {
			return v.Exchange(vhost, b.Source), true
		}
		hasRelay = hasRelay || v.Exchange(vhost, relay) != nil
	}
	return nil, hasRelay
}

// maskKey replaces each word of key that is not in known with "*", which only a wildcard matches.
func maskKey(key string, knownWords []string) string {
	words := strings.Split(key, ".")
	for i, word := range words {
		if word != "" && !slices.Contains(knownWords, word) {
			words[i] = "*"
		}
	}
	return strings.Join(words, ".")
}

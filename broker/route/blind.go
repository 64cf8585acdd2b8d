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
	hidden, headers := format.HideBlindKeys(c), format.Headers(c)
	blind, relays := format.BlindKeys(headers), format.RelaysOf(q.Name)
	x, relayed := sourceOf(v, q.VHost, relays)
	if x == nil && relayed && len(blind) > 0 {
		return format.AwaitingBindings(hidden)
	}
	if x == nil {
		return hidden
	}
	compiled, err := r.exchanges.get(x)
	if err != nil || compiled.rules.kind != "direct" && compiled.rules.kind != "topic" {
		return hidden
	}
	covered := map[*meta.Binding]bool{}
	// cover adds the bindings of the link that keys match, and returns their words.
	cover := func(keys ...[]byte) (words []string) {
		compiled.matchKeys(r.walk(v, q.VHost, c, keys), func(b *meta.Binding) {
			if b.ToExchange && slices.Contains(relays, b.Destination) {
				covered[b], words = true, append(words, strings.Split(b.Key, ".")...)
			}
		})
		return words
	}
	cover(format.RoutingKeys(c, headers)...)
	var shown []any
	for _, key := range blind {
		before := len(covered)
		if words := cover(key); len(covered) > before {
			shown = append(shown, mask(string(key), words))
		}
	}
	return format.WithBlindKeys(hidden, shown)
}

// sourceOf returns the exchange that a link's relay exchanges are bound to, or nil, and whether any relay
// exists. The message's own exchange cannot be used, because it may have been published to a different one.
func sourceOf(v *meta.View, vhost string, relays []string) (_ *meta.Exchange, relayed bool) {
	for _, relay := range relays {
		for b := range v.BindingsToExchange(vhost, relay) {
			return v.Exchange(vhost, b.Source), true
		}
		relayed = relayed || v.Exchange(vhost, relay) != nil
	}
	return nil, relayed
}

// mask replaces each word of key that is not in known with "*", which only a wildcard matches.
func mask(key string, known []string) string {
	words := strings.Split(key, ".")
	for i, word := range words {
		if word != "" && !slices.Contains(known, word) {
			words[i] = "*"
		}
	}
	return strings.Join(words, ".")
}

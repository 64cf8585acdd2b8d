package route

import (
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// ForDownstream returns a message of a federation link's queue as its consumers see it. The downstream
// routes the message again, so it needs the blind keys that brought the message here.
//
// Any user can declare such a queue, so the keys must reveal no more than the bindings of a dead-letter
// exchange could find out. A key is shown only if it matches a binding of the link that the other keys miss,
// and its words are masked unless a matching binding contains them. The masked key matches the same
// bindings of the link. If a relay has lost all bindings, the message says so; see format.AwaitsBindings.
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

// sourceOf returns the exchange that a link's relays are bound to, or nil, and whether a relay exists.
// A message may have been published to another exchange.
func sourceOf(v *meta.View, vhost string, relays []string) (_ *meta.Exchange, relayed bool) {
	for _, relay := range relays {
		for b := range v.BindingsToExchange(vhost, relay) {
			return v.Exchange(vhost, b.Source), true
		}
		relayed = relayed || v.Exchange(vhost, relay) != nil
	}
	return nil, relayed
}

// mask replaces the unknown words of a key by one that only wildcards match.
func mask(key string, known []string) string {
	words := strings.Split(key, ".")
	for i, word := range words {
		if word != "" && !slices.Contains(known, word) {
			words[i] = "*"
		}
	}
	return strings.Join(words, ".")
}

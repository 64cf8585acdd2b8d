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
// Any user can declare such a queue, so the keys must reveal no more than bindings could find out. A key
// is shown only if it matches a binding of the link that the other keys miss, and its words are masked
// unless a matching binding contains them. The masked key matches the same bindings of the link.
func (r *Router) ForDownstream(v *meta.View, q *meta.Queue, c mq.Content) mq.Content {
	hidden, headers := format.HideBlindKeys(c), format.Headers(c)
	x := v.Exchange(q.VHost, string(c.Exchange()))
	if x == nil {
		return hidden
	}
	matches := func(keys ...[]byte) map[*meta.Binding]bool {
		found := map[*meta.Binding]bool{}
		w := r.walk(v, q.VHost, c, keys)
		w.tell = func(s Step) {
			if s.Binding != nil && s.ToExchange && format.IsRelayOf(s.To, q.Name) {
				found[s.Binding] = true
			}
		}
		_ = w.from(x) // an exchange that cannot route matches no binding
		return found
	}
	var shown []any
	covered := matches(format.RoutingKeys(c, headers)...)
	for _, key := range format.BlindKeys(headers) {
		var words []string
		before := len(covered)
		for b := range matches(key) {
			covered[b], words = true, append(words, strings.Split(b.Key, ".")...)
		}
		if len(covered) > before {
			shown = append(shown, mask(string(key), words))
		}
	}
	return format.WithBlindKeys(hidden, shown)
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

package model

import (
	"slices"
	"strings"

	"warren/test/sim/queue/ops"
)

// Exchange types that do more than match bindings.
const (
	delayedExchange = "x-delayed-message"
	historyExchange = "x-recent-history"
	dedupExchange   = "x-message-deduplication"
)

// routing is the result of publishing a message to an exchange at some time in a span.
type routing struct {
	// possible lists the queues that can receive the message, and the exchanges that can store it.
	possible []target
	// At least one name in each element of required receives the message.
	required [][]string
}

type target struct {
	name string
	// exchangeType is the type of the exchange that stores the message. It is empty for a queue.
	exchangeType string
	// mayBeFiltered is set if the route may pass through a deduplicating exchange. filterExchange names such
	// an exchange if the route must pass through it.
	mayBeFiltered  bool
	filterExchange string
	// chosenBy names the exchange that picks one of its bindings, if every route depends on that choice.
	chosenBy string
}

// routeWalker follows all possible routes of a message.
type routeWalker struct {
	*model
	routing
	during    span
	keys      []string
	content   content
	skipQueue func(queue string) bool
}

// path is the route by which a routeWalker has reached an exchange.
type path struct {
	target
	exchanges []string
	certain   bool
}

// route routes a message by all keys. skipQueue, which may be nil, excludes queues.
func (m *model) route(exchange string, keys []string, c content, during span, skipQueue func(string) bool) routing {
	w := routeWalker{model: m, during: during, keys: keys, content: c, skipQueue: skipQueue}
	w.visitExchange(exchange, path{certain: true})
	return w.routing
}

func (w *routeWalker) visitExchange(name string, via path) {
	if slices.Contains(via.exchanges, name) {
		return
	}
	via.exchanges = append(slices.Clip(via.exchanges), name)
	if name == "" {
		for _, key := range w.keys {
			w.visitQueue(key, via)
		}
		return
	}
	declarations := w.exchanges[name].possibleValues(w.during)
	via.certain = via.certain && len(declarations) == 1
	for _, x := range declarations {
		if x != nil {
			w.followBindings(x, via)
		}
	}
}

func (w *routeWalker) followBindings(x *ops.Step, via path) {
	kind := x.Type
	switch kind {
	case delayedExchange:
		kind, _ = x.Args.Text("x-delayed-type")
		if w.content.delayed {
			w.addTarget(x.Exchange, delayedExchange, via, true)
			return
		}
	case historyExchange:
		if !w.content.noHistory {
			w.addTarget(x.Exchange, historyExchange, via, false)
		}
	case dedupExchange:
		via.mayBeFiltered, via.filterExchange = true, x.Exchange
	}
	picksOneBinding := slices.Contains([]string{"x-random", "x-local-random", "x-consistent-hash", "x-modulus-hash"}, kind)
	var mayMatch, mustMatch bool
	var choices []string
	for b, reg := range w.bindings {
		if b.source != x.Exchange || !reg.mayMatch(w.during, func(s *ops.Step) bool { return w.matches(kind, s) }) {
			continue
		}
		next, bound := via, reg.mustExist(w.during)
		mayMatch, mustMatch, next.certain = true, mustMatch || bound, via.certain && bound && !picksOneBinding
		if picksOneBinding && len(w.keys) == 1 {
			next.chosenBy = x.Exchange
		}
		choices = append(choices, b.queue)
		if b.exchange != "" {
			w.visitExchange(b.exchange, next)
		} else {
			w.visitQueue(b.queue, next)
		}
	}
	// x-local-random skips in-memory queues on other nodes.
	if picksOneBinding && kind != "x-local-random" && via.certain && mustMatch && !slices.ContainsFunc(choices, w.mayNotAccept) {
		w.required = append(w.required, choices)
	}
	if !mustMatch || kind == "x-local-random" {
		via.certain = via.certain && !mayMatch
		w.visitAlternate(x.Exchange, via)
	}
}

func (w *routeWalker) visitAlternate(exchange string, via path) {
	var names []any
	for _, s := range w.settings[exchange] {
		if name := s.Table["alternate-exchange"]; s.Overlaps(w.during) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	via.certain = via.certain && len(names) == 1
	for _, name := range names {
		if name, ok := name.(string); ok {
			w.visitExchange(name, via)
		}
	}
}

// mayNotAccept reports whether a queue may fail to accept a message that is routed to it.
func (w *routeWalker) mayNotAccept(queue string) bool {
	return !w.queues[queue].mustExist(w.during) || w.skipQueue != nil && w.skipQueue(queue)
}

func (w *routeWalker) visitQueue(queue string, via path) {
	if w.queues[queue].mayExist(w.during) && (w.skipQueue == nil || !w.skipQueue(queue)) {
		w.addTarget(queue, "", via, !w.mayNotAccept(queue))
	}
}

func (w *routeWalker) addTarget(name, exchangeType string, via path, accepts bool) {
	if via.certain && accepts {
		w.required = append(w.required, []string{name})
	}
	at := slices.IndexFunc(w.possible, func(t target) bool { return t.name == name })
	if at < 0 {
		via.name, via.exchangeType = name, exchangeType
		w.possible = append(w.possible, via.target)
		return
	}
	t := &w.possible[at]
	t.mayBeFiltered = t.mayBeFiltered || via.mayBeFiltered
	if t.filterExchange != via.filterExchange {
		t.filterExchange = ""
	}
	if t.chosenBy != via.chosenBy {
		t.chosenBy = ""
	}
}

func (w *routeWalker) matches(kind string, b *ops.Step) bool {
	switch kind {
	case "direct":
		return slices.Contains(w.keys, b.Key)
	case "topic":
		return slices.ContainsFunc(w.keys, func(key string) bool { return topicMatches(strings.Split(b.Key, "."), strings.Split(key, ".")) })
	case "headers", "x-jms-topic":
		return b.Args["colour"] == w.content.colour
	}
	return true
}

func topicMatches(pattern, words []string) bool {
	switch {
	case len(pattern) == 0:
		return len(words) == 0
	case pattern[0] == "#":
		return topicMatches(pattern[1:], words) || len(words) > 0 && topicMatches(pattern, words[1:])
	}
	return len(words) > 0 && (pattern[0] == "*" || pattern[0] == words[0]) && topicMatches(pattern[1:], words[1:])
}

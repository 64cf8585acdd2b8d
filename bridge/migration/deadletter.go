package migration

import (
	"maps"
	"slices"
	"strings"
	"time"

	"warren/bridge/migration/policy"
	"warren/broker/topology/exchange"
)

// keepTimeMin is the shortest TTL or expiry with which a queue still counts as keeping dead letters.
const keepTimeMin = time.Hour

// deadLetterGraph tells where the dead letters of a broker's queues go.
type deadLetterGraph struct {
	policies      policy.Set
	queues        map[objectKey]definition
	exchangeTypes map[objectKey]string
	bySource      map[objectKey][]binding
	byQueue       map[objectKey][]binding
	targetCache   map[objectKey][]objectKey
}

type binding struct {
	source, destination, key string
	toExchange               bool
	arguments                object
}

// routingKey is the key of a dead letter. If it is not known, the dead letter may have any key.
type routingKey struct {
	text  string
	known bool
}

func (inv inventory) deadLetterGraph() *deadLetterGraph {
	g := &deadLetterGraph{
		policies: inv.policies(), queues: map[objectKey]definition{}, exchangeTypes: map[objectKey]string{},
		bySource: map[objectKey][]binding{}, byQueue: map[objectKey][]binding{}, targetCache: map[objectKey][]objectKey{},
	}
	for _, d := range inv.defs {
		switch d.section.name {
		case "vhosts":
			for name, kind := range builtInExchanges {
				g.exchangeTypes[objectKey{d.text("name"), name}] = kind
			}
		case "exchanges":
			g.exchangeTypes[d.objectKey()] = d.text("type")
		case "queues":
			g.queues[d.objectKey()] = d
		case "bindings":
			b := binding{d.text("source"), d.text("destination"), d.text("routing_key"), d.text("destination_type") == "exchange", d.child("arguments")}
			from, to := objectKey{d.text("vhost"), b.source}, objectKey{d.text("vhost"), b.destination}
			if g.bySource[from] = append(g.bySource[from], b); !b.toExchange {
				g.byQueue[to] = append(g.byQueue[to], b)
			}
		}
	}
	return g
}

// settings returns the settings that a queue may have; see policy.Set.Apply.
func (g *deadLetterGraph) settings(queue objectKey) []policy.Settings {
	d, ok := g.queues[queue]
	if !ok {
		return nil
	}
	return g.policies.Apply(d.target())
}

// keys returns the routing keys that a queue's dead letters can have. Without a dead-letter-routing-key, those
// are the keys that lead to the queue.
func (g *deadLetterGraph) keys(queue objectKey, s policy.Settings) []routingKey {
	if _, key, _ := s.Route(); s.ReplacesRoutingKey() {
		return []routingKey{{key, true}}
	}
	keys := []routingKey{{queue.name, true}}
	for _, b := range g.byQueue[queue] {
		if kind := g.exchangeTypes[objectKey{queue.vhost, b.source}]; kind != "direct" && (kind != "topic" || hasWildcard(b.key)) {
			return []routingKey{{}}
		}
		keys = append(keys, routingKey{b.key, true})
	}
	return keys
}

// route returns the queues that a message reaches from an exchange. If certain is set, it returns only those
// that the message reaches whatever its headers and its unknown key. It ignores alternate exchanges.
func (g *deadLetterGraph) route(from objectKey, key routingKey, certain bool) (queues []objectKey) {
	if from.name == "" {
		if _, exists := g.queues[objectKey{from.vhost, key.text}]; key.known && exists {
			return []objectKey{{from.vhost, key.text}}
		} else if key.known || certain {
			return nil
		}
		return slices.DeleteFunc(slices.Collect(maps.Keys(g.queues)), func(q objectKey) bool { return q.vhost != from.vhost })
	}
	for visited, i := []objectKey{from}, 0; i < len(visited); i++ {
		kind := g.exchangeTypes[visited[i]]
		for _, b := range g.bySource[visited[i]] {
			switch to := (objectKey{from.vhost, b.destination}); {
			case !b.matches(kind, key, certain):
			case !b.toExchange:
				queues = append(queues, to)
			case !slices.Contains(visited, to):
				visited = append(visited, to)
			}
		}
	}
	return queues
}

// matches reports whether b, a binding of an exchange of the type kind, matches a dead letter. If that depends
// on something unknown, it returns !certain.
func (b binding) matches(kind string, key routingKey, certain bool) bool {
	switch {
	case kind == "fanout" || kind == "topic" && b.key == "#":
		return true
	case kind == "topic" && key.known && hasWildcard(b.key):
		return topicMatches(b.key, key.text)
	case (kind == "direct" || kind == "topic") && key.known:
		return b.key == key.text
	case kind == "headers" && certain:
		conditions := maps.Clone(b.arguments)
		delete(conditions, "x-match")
		return len(conditions) == 0 && !strings.HasPrefix(b.arguments.text("x-match"), "any")
	}
	return !certain
}

func hasWildcard(pattern string) bool { return strings.ContainsAny(pattern, "*#") }

func topicMatches(pattern, key string) bool { return exchange.NewPattern(pattern).Matches([]byte(key)) }

// targets returns the queues that may receive a queue's dead letters.
func (g *deadLetterGraph) targets(queue objectKey) []objectKey {
	all, cached := g.targetCache[queue]
	if cached {
		return all
	}
	for _, s := range g.settings(queue) {
		if name, _, ok := s.Route(); ok {
			for _, key := range g.keys(queue, s) {
				all = append(all, g.route(objectKey{queue.vhost, name}, key, false)...)
			}
		}
	}
	g.targetCache[queue] = all
	return all
}

// reachable returns the queues that a queue's dead letters may reach, directly or as dead letters of the
// queues for which passes returns true.
func (g *deadLetterGraph) reachable(queue objectKey, passes func(objectKey) bool) map[objectKey]bool {
	reached := map[objectKey]bool{}
	for pending := []objectKey{queue}; len(pending) > 0; pending = pending[1:] {
		for _, to := range g.targets(pending[0]) {
			if !reached[to] && passes(to) {
				pending = append(pending, to)
			}
			reached[to] = true
		}
	}
	return reached
}

func (g *deadLetterGraph) leadsTo(from, to objectKey) bool {
	return g.reachable(from, func(objectKey) bool { return true })[to]
}

// keepsDeadLetters reports whether every dead letter of a queue reaches a queue that keeps it. content returns
// a queue with its counts.
func (g *deadLetterGraph) keepsDeadLetters(queue objectKey, content func(objectKey) remoteQueue) bool {
	// RabbitMQ drops a message that returns to a queue without having been rejected.
	keeps := func(to objectKey) bool { return to != queue && g.hasRoom(to, content) && !g.leadsTo(to, queue) }
	all := g.settings(queue)
	for _, s := range all {
		name, _, ok := s.Route()
		if !ok || slices.ContainsFunc(g.keys(queue, s), func(key routingKey) bool {
			return !slices.ContainsFunc(g.route(objectKey{queue.vhost, name}, key, true), keeps)
		}) {
			return false
		}
	}
	return len(all) > 0
}

// hasRoom reports whether a queue is permanent, is below its limits, and keeps a message for keepTimeMin.
func (g *deadLetterGraph) hasRoom(queue objectKey, content func(objectKey) remoteQueue) bool {
	if d := g.queues[queue]; !d.isLinkable() && !d.isStream() {
		return false
	}
	return !slices.ContainsFunc(g.settings(queue), func(s policy.Settings) bool {
		isShort := func(key string) bool { return s.Limit(key) >= 0 && s.Limit(key) < keepTimeMin.Milliseconds() }
		length, bytes := s.Limit("max-length"), s.Limit("max-length-bytes")
		return isShort("message-ttl") || isShort("expires") || isShort("max-age") ||
			length >= 0 && content(queue).Messages >= length || bytes >= 0 && content(queue).Bytes >= bytes
	})
}

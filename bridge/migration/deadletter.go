package migration

import (
	"cmp"
	"context"
	"maps"
	"strings"

	"warren/bridge/migration/policy"
	"warren/broker/exchange"
	"warren/fsm/meta"
)

// deadLetterRoute is a search for a queue that receives every dead letter of another queue in RabbitMQ.
type deadLetterRoute struct {
	remote  rabbitMQ
	from    remoteQueue
	key     *string // nil if each message keeps its own routing key
	visited map[string]bool
}

type remoteBinding struct {
	Destination string
	Kind        string `json:"destination_type"`
	Key         string `json:"routing_key"`
	Arguments   object
}

// keepsDeadLetters reports whether every dead letter of a queue has a route, whatever its key and headers.
func (r rabbitMQ) keepsDeadLetters(ctx context.Context, q remoteQueue) (bool, error) {
	exchanges := q.values("dead-letter-exchange")
	if len(exchanges) == 0 {
		return false, nil
	}
	route := deadLetterRoute{remote: r, from: q, visited: map[string]bool{}}
	if keys := q.values("dead-letter-routing-key"); len(keys) > 0 {
		route.key = &keys[0]
	}
	return route.throughExchange(ctx, exchanges[0])
}

// throughExchange ignores alternate exchanges, which get a message only if no binding has led to a queue.
func (d deadLetterRoute) throughExchange(ctx context.Context, name string) (bool, error) {
	switch {
	case name == "" && d.key != nil:
		return d.endsAt(ctx, *d.key)
	case name == "" || d.visited[name]:
		return false, nil
	}
	d.visited[name] = true
	path := "/api/exchanges/" + place{d.from.VHost, name}.path()
	x, err := get[struct{ Type string }](ctx, d.remote, path+"?disable_stats=true")
	if err != nil {
		return false, unlessNotFound(err)
	}
	bindings, err := get[[]remoteBinding](ctx, d.remote, path+"/bindings/source")
	for _, b := range bindings {
		if !d.matches(x.Type, b) {
			continue
		}
		follow := d.endsAt
		if b.Kind == "exchange" {
			follow = d.throughExchange
		}
		if found, err := follow(ctx, b.Destination); found || err != nil {
			return found, err
		}
	}
	return false, unlessNotFound(err)
}

// endsAt reports whether a queue keeps dead letters. RabbitMQ drops a message that returns to a queue
// without a rejection, so neither the queue itself nor a retry queue does.
func (d deadLetterRoute) endsAt(ctx context.Context, name string) (bool, error) {
	if name == "" || name == d.from.Name {
		return false, nil
	}
	q, err := d.remote.queue(ctx, place{d.from.VHost, name})
	retries := q.has("message-ttl", "") && q.has("dead-letter-exchange", "")
	return err == nil && !retries, unlessNotFound(err)
}

// matches reports whether a binding of an exchange of some type matches every dead letter.
func (d deadLetterRoute) matches(kind string, b remoteBinding) bool {
	switch kind {
	case "fanout":
		return true
	case "direct":
		return d.key != nil && *d.key == b.Key
	case "topic":
		return b.Key == "#" || d.key != nil && topicMatches(b.Key, *d.key)
	case "headers":
		conditions := maps.Clone(b.Arguments)
		delete(conditions, "x-match")
		return len(conditions) == 0 && !strings.HasPrefix(b.Arguments.text("x-match"), "any")
	}
	return false
}

func topicMatches(pattern, key string) (matches bool) {
	m, _ := exchange.New("topic", nil, cmp.Compare[int]) // the type is known
	m = m.Change(func(yield func(exchange.Binding[int], bool) bool) { yield(exchange.Binding[int]{Key: pattern}, true) })
	m.(exchange.Patterns[int]).MatchKey([]byte(key), func(int) { matches = true })
	return matches
}

// brokenRoutes returns the identities of RabbitMQ's exchanges and durable queues that v lacks, and of the
// exchanges from which bindings or alternate exchanges lead to them.
func (theirs inventory) brokenRoutes(v *meta.View, policies policy.Set) map[string]bool {
	var pending []string
	sources := map[string][]string{} // by destination
	for _, d := range theirs.all {
		vhost := d.text("vhost")
		switch d.section.name {
		case "bindings":
			to := identity(d.text("destination_type")+"s", vhost, d.text("destination"))
			sources[to] = append(sources[to], identity("exchanges", vhost, d.text("source")))
		case "exchanges":
			for _, to := range routesOf(d, policies) {
				sources[to] = append(sources[to], d.identity())
			}
		}
		if (d.section.name == "exchanges" || d.section.name == "queues" && (d.isBridged() || d.isStream())) && !d.isIn(v) {
			pending = append(pending, d.identity())
		}
	}
	broken := map[string]bool{}
	for ; len(pending) > 0; pending = pending[1:] {
		if next := pending[0]; !broken[next] {
			broken[next], pending = true, append(pending, sources[next]...)
		}
	}
	return broken
}

// routesOf returns the identities of the exchanges or queues that may get the messages that d's queue
// or exchange cannot deliver.
func routesOf(d definition, policies policy.Set) (routes []string) {
	for _, settings := range policies.Apply(d.target()) {
		if exchange, key, ok := settings.Route(); ok && exchange == "" {
			routes = append(routes, identity("queues", d.text("vhost"), key))
		} else if ok {
			routes = append(routes, identity("exchanges", d.text("vhost"), exchange))
		}
	}
	return routes
}

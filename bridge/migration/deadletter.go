package migration

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"warren/bridge/migration/policy"
	"warren/broker/topology/exchange"
)

// deadLetterSearch searches RabbitMQ for a queue that receives every dead letter of sourceQueue.
type deadLetterSearch struct {
	remote      rabbitMQ
	policies    func() (policy.Set, error)
	sourceQueue remoteQueue
	routingKey  *string // nil if each message keeps its own routing key
	visited     map[string]bool
}

type remoteBinding struct {
	Destination string
	Kind        string `json:"destination_type"`
	Key         string `json:"routing_key"`
	Arguments   object
}

// keepsDeadLetters reports whether every dead letter of a queue has a route, whatever its key and headers.
func (r rabbitMQ) keepsDeadLetters(ctx context.Context, q remoteQueue, policies func() (policy.Set, error)) (bool, error) {
	exchanges := q.settingValues("dead-letter-exchange")
	if len(exchanges) == 0 {
		return false, nil
	}
	search := deadLetterSearch{remote: r, policies: policies, sourceQueue: q, visited: map[string]bool{}}
	if keys := q.settingValues("dead-letter-routing-key"); len(keys) > 0 {
		search.routingKey = &keys[0]
	}
	return search.exchangeKeepsDeadLetters(ctx, exchanges[0])
}

// exchangeKeepsDeadLetters reports whether an exchange routes every dead letter to a queue that keeps it. It ignores
// alternate exchanges, which get a message only if no binding has led to a queue.
func (d deadLetterSearch) exchangeKeepsDeadLetters(ctx context.Context, name string) (bool, error) {
	switch {
	case name == "" && d.routingKey != nil:
		return d.queueKeepsDeadLetters(ctx, *d.routingKey)
	case name == "" || d.visited[name]:
		return false, nil
	}
	d.visited[name] = true
	path := "/api/exchanges/" + objectKey{d.sourceQueue.VHost, name}.path()
	x, err := get[struct{ Type string }](ctx, d.remote, path+"?disable_stats=true")
	if err != nil {
		return false, ignoreNotFound(err)
	}
	bindings, err := get[[]remoteBinding](ctx, d.remote, path+"/bindings/source")
	for _, b := range bindings {
		if !d.bindingMatchesAll(x.Type, b) {
			continue
		}
		follow := d.queueKeepsDeadLetters
		if b.Kind == "exchange" {
			follow = d.exchangeKeepsDeadLetters
		}
		if found, err := follow(ctx, b.Destination); found || err != nil {
			return found, err
		}
	}
	return false, ignoreNotFound(err)
}

// queueKeepsDeadLetters reports whether a queue keeps dead letters until they are consumed. A queue with its own
// dead-letter exchange does not qualify: the message may have come from that queue, and RabbitMQ drops a
// message that returns to a queue without having been rejected.
func (d deadLetterSearch) queueKeepsDeadLetters(ctx context.Context, name string) (bool, error) {
	if name == "" {
		return false, nil
	}
	q, err := d.remote.queue(ctx, objectKey{d.sourceQueue.VHost, name})
	linkable := q.Durable && !q.Exclusive && !q.AutoDelete && q.Type != "stream" // a queue without a link would leave its messages in RabbitMQ
	if err != nil || !linkable || !q.isRunning() {
		return false, ignoreNotFound(err)
	}
	// After its node has crashed, a classic queue is reported as down only in the list of all queues, not in
	// the response above. Check the node instead.
	nodes, err := d.remote.nodes(ctx)
	if err != nil || slices.ContainsFunc(nodes, func(n remoteNode) bool { return n.Name == q.Node && !n.Running }) {
		return false, err
	}
	known, err := d.remote.refreshPolicy(ctx, &q, d.policies)
	limited := slices.ContainsFunc(policy.LimitKeys(), func(key string) bool { return q.hasSetting(key, "") })
	return err == nil && known && !limited && !q.hasSetting("dead-letter-exchange", ""), err
}

// bindingMatchesAll reports whether b, a binding of an exchange of the type kind, matches every dead letter.
func (d deadLetterSearch) bindingMatchesAll(kind string, b remoteBinding) bool {
	switch kind {
	case "fanout":
		return true
	case "direct":
		return d.routingKey != nil && *d.routingKey == b.Key
	case "topic":
		return b.Key == "#" || d.routingKey != nil && topicMatches(b.Key, *d.routingKey)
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

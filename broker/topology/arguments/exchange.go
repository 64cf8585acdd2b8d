package arguments

import (
	"fmt"
	"strconv"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// This file validates exchange and binding declarations. The error texts match RabbitMQ's, including its
// Erlang notation for values.

// CheckExchangeType rejects unknown exchange types. As in RabbitMQ since 4.0, the error is a 406 and does not
// close the connection.
func CheckExchangeType(kind string) error {
	if exchange.Known(kind) || InternalQueue(kind) != meta.ClientQueue {
		return nil
	}
	if kind == "" {
		return invalidf("invalid exchange type ''")
	}
	return invalidf("unknown exchange type '%s'", kind)
}

func invalidf(format string, args ...any) error {
	return mq.Errorf(mq.PreconditionFailed, format, args...)
}

// CheckBinding validates a new binding from x. q is the destination queue, or nil if the destination is an
// exchange.
func CheckBinding(x *meta.Exchange, b *meta.Binding, q *meta.Queue) error {
	switch RoutedAs(x) {
	case "topic":
		return checkTopicKey(b.Key)
	case "headers":
		return checkHeadersMatch(b.Args)
	case "x-consistent-hash":
		return checkWeight(b.Key)
	case "x-local-random":
		return checkLocalRandomBinding(b.Key, q)
	case exchange.JMSTopic:
		return checkSelector(b)
	}
	return nil
}

func checkSelector(b *meta.Binding) error {
	if _, err := exchange.SelectorOf(b.Args); err != nil {
		return invalidf("cannot parse selector binding destination '%s' to exchange '%s': %v", b.Destination, b.Source, err)
	}
	return nil
}

func checkTopicKey(key string) error {
	if n := exchange.CountHashes(key); n > exchange.HashesMax {
		return invalidf("Topic binding key '%s' uses %d '#' wildcards, at most %d are allowed", key, n, exchange.HashesMax)
	}
	return nil
}

func checkHeadersMatch(args mq.Table) error {
	v, ok := args.Get("x-match")
	if !ok {
		return nil
	}
	s, ok := v.(string)
	if !ok {
		return invalidf("Invalid x-match field type %s (value %v); expected longstr", meta.TypeName(v), v)
	}
	switch s {
	case "all", "any", "all-with-x", "any-with-x":
		return nil
	}
	return invalidf("Invalid x-match field value <<%q>>; expected all, any, all-with-x, or any-with-x", s)
}

// checkWeight checks the key of a binding to an x-consistent-hash exchange.
func checkWeight(key string) error {
	weight, err := strconv.Atoi(key)
	switch {
	case err != nil && !isInteger(key):
		return invalidf("The binding key must be an integer: <<%q>>", key)
	case weight < 1: // includes values that underflow an int
		return invalidf("The binding key must be greater than 0")
	case weight > exchange.WeightMax:
		return invalidf("The binding key must not exceed %d", exchange.WeightMax)
	}
	return nil
}

// isInteger reports whether s is a decimal integer of any size.
func isInteger(s string) bool {
	if s != "" && (s[0] == '+' || s[0] == '-') {
		s = s[1:]
	}
	for _, d := range s {
		if d < '0' || d > '9' {
			return false
		}
	}
	return s != ""
}

// checkLocalRandomBinding validates a binding of an x-local-random exchange. RabbitMQ requires a single-node
// queue; any queue not declared as a quorum queue or stream is accepted here.
func checkLocalRandomBinding(key string, q *meta.Queue) error {
	if key != "" {
		return invalidf("Non empty binding '%s' key not permitted", key)
	}
	if q == nil {
		return invalidf("Destination not found")
	}
	if kind, _ := q.Args.String("x-queue-type"); kind == "quorum" || kind == "stream" {
		return invalidf("Queue type %s not valid for this exchange type", fmt.Sprintf("rabbit_%s_queue", kind))
	}
	return nil
}

// CheckExchange checks the arguments of a new exchange, whose type is known.
func CheckExchange(x *meta.Exchange) error {
	if err := checkInternalQueue(x.Type, x.Args); err != nil {
		return err
	}
	if x.Type == exchange.FederationUpstream {
		return checkMaxHops(x.Args)
	}
	if RoutedAs(x) != "x-consistent-hash" {
		return nil
	}
	for _, key := range [...]string{"hash-header", "hash-property"} {
		v, ok := x.Args.Get(key)
		if _, isString := v.(string); ok && !isString { // RabbitMQ returns an internal error
			return invalidf("invalid type '%s' for arg '%s' in exchange '%s' in vhost '%s'", meta.TypeName(v), key, x.Name, x.VHost)
		}
	}
	_, byHeader := x.Args.Get("hash-header")
	property, byProperty := x.Args.String("hash-property")
	switch {
	case byHeader && byProperty:
		return invalidf("hash-header and hash-property are mutually exclusive")
	case byProperty && !exchange.CanHash(property):
		return invalidf("Unsupported property: %s", property)
	}
	return nil
}

// checkInternalQueue checks the arguments of the exchange types that have an internal queue.
func checkInternalQueue(kind string, args mq.Table) error {
	switch kind {
	case DelayedExchange:
		inner, ok := args.String(DelayedType)
		if !ok || inner == exchange.FederationUpstream || InternalQueue(inner) != meta.ClientQueue { // an exchange can have only one internal queue
			return mq.Errorf(mq.PreconditionFailed, "Invalid argument, '%s' must be an existing exchange type", DelayedType)
		}
		return CheckExchangeType(inner)
	case DedupExchange:
		return checkDedup(args)
	case HistoryExchange:
		v, ok := args.Get(HistoryLength)
		if !ok {
			return nil
		}
		if n, ok := mq.Int(v); !ok || n <= 0 {
			if s, ok := v.(string); ok {
				v = fmt.Sprintf("<<%q>>", s) // RabbitMQ's Erlang notation
			}
			return mq.Errorf(mq.PreconditionFailed, "Invalid argument %v, '%s' must be a positive integer", v, HistoryLength)
		}
	}
	return nil
}

// InternalQueue returns the role of an exchange type's internal queue, or meta.ClientQueue if it has none.
func InternalQueue(kind string) meta.Role {
	switch kind {
	case DelayedExchange:
		return meta.RoleDelayed
	case HistoryExchange:
		return meta.RoleRecentHistory
	case DedupExchange:
		return meta.RoleDeduplication
	}
	return meta.ClientQueue
}

// RoutedAs returns the exchange type whose routing x uses.
func RoutedAs(x *meta.Exchange) string {
	switch x.Type {
	case DelayedExchange:
		kind, _ := x.Args.String(DelayedType)
		return kind
	case HistoryExchange, DedupExchange:
		return "fanout"
	}
	return x.Type
}

func checkDedup(args mq.Table) error {
	size, _ := args.Get(CacheSize)
	if n, ok := parseInt(size); !ok || n <= 0 || n > queue.KeysMax {
		return mq.Errorf(mq.PreconditionFailed, "Missing or invalid argument, '%s' must be an integer from 1 to %d", CacheSize, queue.KeysMax)
	}
	if v, ok := args.Get(CacheTTL); ok {
		if n, ok := parseInt(v); !ok || n <= 0 {
			return mq.Errorf(mq.PreconditionFailed, "Invalid argument, '%s' must be an integer greater than 0", CacheTTL)
		}
	}
	if v, ok := args.Get(CachePersists); ok && v != "memory" && v != "disk" {
		return mq.Errorf(mq.PreconditionFailed, "Invalid argument, '%s' must be either 'memory' or 'disk'", CachePersists)
	}
	return nil
}

// DedupCache returns the cache size of a deduplication exchange, and the TTL for a message with the given
// headers. A ttlMs that is not positive means no expiry.
func DedupCache(x *meta.Exchange, headers mq.Table) (messages uint32, ttlMs int64) {
	size, _ := x.Args.Get(CacheSize)
	n, _ := parseInt(size)
	ttl, ok := headers.Get(CacheTTL)
	if !ok {
		ttl, _ = x.Args.Get(CacheTTL)
	}
	if ms, ok := parseInt(ttl); ok {
		ttlMs = ms
	}
	return uint32(min(max(n, 1), queue.KeysMax)), ttlMs
}

// parseInt converts an integer or a decimal string to an int64.
func parseInt(v any) (int64, bool) {
	if s, ok := v.(string); ok {
		n, err := strconv.ParseInt(s, 10, 64)
		return n, err == nil
	}
	return mq.Int(v)
}

// Package address parses the addresses of AMQP 1.0 links in both of RabbitMQ's versions, and resolves them to
// queues and exchanges.
//
//	             target                              source
//	version 2    /exchanges/X/KEY, /exchanges/X,     /queues/Q
//	             /queues/Q
//	version 1    /exchange/X/KEY, /exchange/X,       /exchange/X/KEY, /topic/KEY,
//	             /topic/KEY, /amq/queue/Q,           /amq/queue/Q, /queue/Q
//	             /queue/Q, /queue
//
// Version 2 percent-encodes its names, and version 1 only their slashes. An address without a leading slash is
// the name of a queue, in either version.
package address

import (
	"net/url"
	"strings"

	"warren/mq"
)

const (
	queuePrefix    = "/queues/"
	exchangePrefix = "/exchanges/"
	topicExchange  = "amq.topic"
	// NameBytesMax is the length limit of names and routing keys.
	NameBytesMax = 255
)

// Address is a parsed address. A queue is represented as the default exchange with the queue's name as the key.
type Address struct {
	Exchange, Key string
	// KeyFromSubject means that the subject of each message is its routing key.
	KeyFromSubject bool
	// declares means that a missing queue is created.
	declares bool
}

// IsQueue reports whether the address names the queue a.Key.
func (a Address) IsQueue() bool { return a.Exchange == "" && !a.KeyFromSubject }

// OfQueue returns the address of a queue.
func OfQueue(name string) string { return queuePrefix + Escape(name) }

// Escape percent-encodes all but the unreserved characters of RFC 3986.
func Escape(name string) string { return strings.ReplaceAll(url.QueryEscape(name), "+", "%20") }

// Parse parses an address. Its error has the code mq.InvalidPath.
func Parse(text string, permitV1 bool) (Address, error) {
	a, ok := parseV2(text)
	if !ok {
		if a, ok = parseV1(text); ok && !permitV1 {
			if text[0] == '/' {
				return Address{}, invalid(text, "it has version 1, which needs deprecated_features.permit.amqp_address_v1 = true; "+usage)
			}
			a = Address{Key: text}
		}
	}
	switch {
	case !ok:
		return Address{}, invalid(text, usage)
	case len(a.Exchange) > NameBytesMax || len(a.Key) > NameBytesMax:
		return Address{}, invalid(text, "a name or routing key is longer than 255 bytes")
	}
	return a, nil
}

// CheckTopic checks an address that the client has marked as a topic. It refuses a bare name, which would select
// the queue of that name.
func CheckTopic(text string) error {
	if strings.HasPrefix(text, "/") {
		return nil
	}
	return invalid(text, "a topic needs a path; publish to /exchanges/amq.topic/KEY, and consume from /queues/QUEUE after binding that queue")
}

const usage = "use /queues/QUEUE or, to publish, /exchanges/EXCHANGE/KEY, with percent-encoded names"

func invalid(text, reason string) error {
	return mq.Errorf(mq.InvalidPath, "invalid address %.300q: %s", text, reason)
}

func parseV2(text string) (a Address, ok bool) {
	if name, isQueue := strings.CutPrefix(text, queuePrefix); isQueue {
		a.Key, ok = Unescape(name)
		return a, ok && name != ""
	}
	path, isExchange := strings.CutPrefix(text, exchangePrefix)
	if !isExchange {
		return a, false
	}
	exchange, key, _ := strings.Cut(path, "/")
	if a.Exchange, ok = Unescape(exchange); !ok || a.Exchange == "" || a.Exchange == "amq.default" {
		return a, false
	}
	a.Key, ok = Unescape(key)
	return a, ok
}

// Unescape decodes one percent-encoded segment of a path. It returns false if the segment is malformed.
func Unescape(segment string) (string, bool) {
	name, err := url.PathUnescape(segment)
	return name, err == nil && !strings.Contains(segment, "/")
}

func parseV1(text string) (Address, bool) {
	if !strings.HasPrefix(text, "/") {
		return Address{Key: unescapeSlashes(text), declares: true}, text != ""
	}
	kind, path, _ := strings.Cut(text[1:], "/")
	var a Address
	switch kind {
	case "exchange":
		if a.Exchange, path, _ = strings.Cut(path, "/"); a.Exchange == "" {
			return a, false
		}
		a.Exchange, a.KeyFromSubject = unescapeSlashes(a.Exchange), path == ""
	case "topic":
		a.Exchange = topicExchange
	case "queue":
		a.KeyFromSubject, a.declares = path == "", path != ""
	case "amq":
		var isQueue bool
		if path, isQueue = strings.CutPrefix(path, "queue/"); !isQueue {
			return a, false
		}
	default:
		return a, false
	}
	a.Key = unescapeSlashes(path)
	return a, (path != "" || a.KeyFromSubject) && !strings.Contains(path, "/")
}

func unescapeSlashes(s string) string { return strings.ReplaceAll(s, "%2F", "/") }

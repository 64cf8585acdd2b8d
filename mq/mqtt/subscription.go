package mqtt

import (
	"context"
	"errors"

	"warren/mq"
)

// The arguments of a subscription's binding. The first two are RabbitMQ's.
const (
	keyArg     = "x-binding-key"
	optionsArg = "x-mqtt-subscription-opts"
	filterArg  = "x-mqtt-filter"
	noLocalArg = "x-mqtt-no-local" // the ID of the client whose messages the binding does not match
)

// Subscription is a filter with its options (MQTT 5.0 §3.8.3.1).
type Subscription struct {
	Filter                     string
	QoS                        uint8
	NoLocal, RetainAsPublished bool
	RetainHandling             uint8
	ID                         uint32 // the subscription identifier; 0 if there is none
}

// Binding returns the key and the arguments of the binding that stores a client's subscription.
func (s Subscription) Binding(clientID string) (key string, args mq.Table) {
	return KeyFormat{}.Binding(s, clientID)
}

// Binding is Subscription.Binding for a format.
func (f KeyFormat) Binding(s Subscription, clientID string) (key string, args mq.Table) {
	key = f.RoutingKey(s.Filter)
	options := mq.Table{
		{Key: "no-local", Value: s.NoLocal}, {Key: "qos", Value: s.QoS},
		{Key: "retain-as-published", Value: s.RetainAsPublished}, {Key: "retain-handling", Value: s.RetainHandling},
	}
	if s.ID != 0 {
		options = append(mq.Table{{Key: "id", Value: s.ID}}, options...)
	}
	args = mq.Table{{Key: keyArg, Value: key}, {Key: filterArg, Value: s.Filter}}
	if s.NoLocal {
		args = append(args, mq.Field{Key: noLocalArg, Value: clientID})
	}
	return key, append(args, mq.Field{Key: optionsArg, Value: options})
}

// SubscriptionOf returns the subscription that a binding stores. A binding without options has QoS 1.
func SubscriptionOf(key string, args mq.Table) Subscription {
	value, _ := args.Get(optionsArg)
	options, _ := value.(mq.Table)
	number := func(name string, absent, limit int64) int64 {
		if n, ok := options.Int(name); ok && 0 <= n && n <= limit {
			return n
		}
		return absent
	}
	flag := func(name string) bool {
		value, _ := options.Get(name)
		return value == true
	}
	filter, ok := ExactFilter(key, args)
	if !ok {
		filter = FilterOfKey(key)
	}
	return Subscription{
		Filter: filter, QoS: uint8(number("qos", 1, 2)), NoLocal: flag("no-local"), RetainAsPublished: flag("retain-as-published"),
		RetainHandling: uint8(number("retain-handling", 0, 2)), ID: uint32(number("id", 0, 1<<28-1)),
	}
}

// ExactFilter returns the filter by which a binding matches topics, if it has one. Topic permissions apply to the
// key, so a filter that has another key is ignored.
func ExactFilter(key string, args mq.Table) (filter string, ok bool) {
	filter, ok = args.String(filterArg)
	return filter, ok && IsKeyOf(key, filter) && CheckFilter(filter) == nil
}

// IsLocal reports whether No Local excludes a message with the given Publisher from a binding.
func IsLocal(args mq.Table, publisher string) bool {
	if publisher == "" {
		return false
	}
	clientID, _ := args.String(noLocalArg)
	return clientID == publisher
}

// Delivery is a message for one client, with the options of all its subscriptions that match.
type Delivery struct {
	*Message // shared with other clients, and never modified
	QoS      uint8
	Retain   bool
	IDs      []uint32 // the subscription identifiers
}

// SetTopic gives the delivery its own copy of the message, with another topic.
func (d *Delivery) SetTopic(topic string) {
	d.Message = new(*d.Message)
	d.Topic = topic
}

// ErrQuotaExceeded ends a Subscriber whose buffer has no room for a message with QoS 1 or 2.
var ErrQuotaExceeded = errors.New("the client reads too slowly, and its buffer is full; use a persistent session, or raise mqtt.max_queued_bytes")

// SubscriberSpec holds the parameters of a Subscriber.
type SubscriberSpec struct {
	ClientID, Exchange string
	Keys               KeyFormat
	// Queue is the name of the session's queue in RabbitMQ. Permissions are checked against it.
	Queue string
	// MaxQueuedBytes is the size at which the buffer is full; 0 is unlimited. The buffer may exceed it while the
	// client keeps reading and the node has memory to spare.
	MaxQueuedBytes int
	// NewSpool, if set, provides disk space for a client that reads more slowly than its messages arrive.
	NewSpool func() Spool
	// Ready is called when the buffer stops being empty. It may call Next, and must not block.
	Ready func()
	// Ended is called at most once, with ErrQuotaExceeded or an *mq.Error, when the broker ends the subscriptions.
	// It must not block.
	Ended func(error)
}

// Spool is a queue of bytes on disk. It need not be safe for concurrent use.
type Spool interface {
	// Append stores p. After an error, a part of p may be stored.
	Append(p []byte) error
	// Peek fills p with the oldest bytes, and Discard removes them. The Spool must have that many.
	Peek(p []byte) error
	Discard(n int)
	// Clear removes all bytes.
	Clear()
}

// Subscriber holds the subscriptions of a transient session, and buffers their messages. Next may be called
// concurrently with the other methods.
type Subscriber interface {
	// Subscribe adds or replaces subscriptions, and returns when every live node routes by them. The result is
	// nil, or has an error or nil for each subscription.
	Subscribe(ctx context.Context, subscriptions ...Subscription) []error
	// Unsubscribe removes a subscription. Its buffered messages remain.
	Unsubscribe(filter string) (existed bool)
	// Next takes the oldest buffered message. It returns false if there is none, or if that message needs an
	// acknowledgement and mayAck is false. It may be called with any lock held.
	Next(mayAck bool) (Delivery, bool)
	// Close removes the subscriptions and discards the buffer.
	Close()
}

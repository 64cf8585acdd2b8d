// Package filter selects messages by their AMQP 1.0 header, properties and application properties. It has the
// property filters and the SQL filter of "AMQP Filter Expressions 1.0", as far as RabbitMQ has them.
// The selectors of RabbitMQ's JMS client apply the same operators to AMQP 0-9-1 headers.
//
// A filter is immutable, and its result depends only on the Message. An evaluation takes time that is linear
// in the size of the message's sections, and allocates only for integers that exceed 64 bits with their sign.
package filter

import (
	"slices"
	"strings"

	"warren/mq/amqp10/codec"
)

// Message is what a filter reads. An absent section is the zero Value.
type Message struct {
	Priority                          uint8 // of the header, if HasPriority is set
	HasPriority                       bool
	Properties, ApplicationProperties codec.Value
	// NowMs is the result of UTC(), in milliseconds since the Unix epoch.
	NowMs int64

	headers map[string]value // see MessageWithHeaders
}

// Filter is a condition on messages. The zero Filter matches every message.
type Filter struct{ conditions []expression }

// expression computes a value from a message.
type expression func(*Message) value

// Matches reports whether the condition is true, and neither false nor unknown.
func (f Filter) Matches(m *Message) bool {
	for _, condition := range f.conditions {
		if condition(m).kind != kindTrue {
			return false
		}
	}
	return true
}

// And returns the filter that matches if both f and g do.
func (f Filter) And(g Filter) Filter { return Filter{slices.Concat(f.conditions, g.conditions)} }

// property is a field of the properties section.
type property struct {
	name          string
	bytes, number bool // the kinds of value that it can have
}

// properties lists the fields of the properties section in their order (§3.2.4).
var properties = []property{
	{name: "message-id", bytes: true, number: true},
	{name: "user-id", bytes: true},
	{name: "to", bytes: true},
	{name: "subject", bytes: true},
	{name: "reply-to", bytes: true},
	{name: "correlation-id", bytes: true, number: true},
	{name: "content-type", bytes: true},
	{name: "content-encoding", bytes: true},
	{name: "absolute-expiry-time", number: true},
	{name: "creation-time", number: true},
	{name: "group-id", bytes: true},
	{name: "group-sequence", number: true},
	{name: "reply-to-group-id", bytes: true},
}

// findProperty returns the position of a field in the properties section, or -1. separator stands between the
// words of name.
func findProperty(name, separator string) int {
	return slices.IndexFunc(properties, func(p property) bool { return strings.ReplaceAll(p.name, "-", separator) == name })
}

func readProperty(position int) expression {
	return func(m *Message) value { return decode(itemAt(m.Properties, position)) }
}

func readApplicationProperty(key string) expression {
	return func(m *Message) value { return decode(m.ApplicationProperties.Lookup(key)) }
}

// defaultPriority is the priority of a message that has none (§3.2.1).
const defaultPriority = 4

func readPriority(m *Message) value {
	if m.HasPriority {
		return integer(int64(m.Priority))
	}
	return integer(defaultPriority)
}

// itemAt returns an item of a list, or the zero Value.
func itemAt(list codec.Value, position int) codec.Value {
	if list.Kind() == codec.List {
		for item := range list.Items() {
			if position--; position < 0 {
				return item
			}
		}
	}
	return codec.Value{}
}

package format

import (
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
)

// IsAMQP10 reports whether a message is stored in the encoding of AMQP 1.0.
func IsAMQP10(c mq.Content) bool { return amqp10.IsHead(c.Properties()) }

// Properties091 returns the encoded properties of a message as an AMQP 0-9-1 client receives them. It allocates
// only if it converts them.
func Properties091(c mq.Content) []byte {
	b := c.Properties()
	if amqp10.IsHead(b) {
		return convert(c)
	}
	return b
}

func convert(c mq.Content) []byte {
	h := amqp10.ReadHead(c)
	return basic.Append(make([]byte, 0, 64+len(c.Properties())), h.Convert())
}

// PropertiesBytes returns the stored size of a message's properties.
func PropertiesBytes(c mq.Content) int { return len(c.Properties()) }

// peek returns the bytes of one property, as basic.Peek does.
func peek(c mq.Content, want basic.Property) []byte { return basic.Peek(Properties091(c), want) }

// Decode returns all properties of a message.
func Decode(c mq.Content) (basic.Properties, error) {
	if IsAMQP10(c) {
		h := amqp10.ReadHead(c)
		return h.Convert(), nil
	}
	return basic.Parse(c.Properties())
}

// Encode returns a new message with a copy of body. Both names must be short strings. Longer text properties
// and header names are truncated to that length.
func Encode(exchange, key string, p basic.Properties, body []byte) mq.Content {
	var scratch [1024]byte // most properties fit, and so need no allocation
	return append(mq.NewContent(exchange, key, basic.Append(scratch[:0], p), len(body)), body...)
}

// withProperties returns a copy of a message with its properties replaced.
func withProperties(c mq.Content, properties []byte) mq.Content {
	return append(mq.NewContent(string(c.Exchange()), string(c.RoutingKey()), properties, len(c.Body())), c.Body()...)
}

// WithAddress returns a copy of a message with its exchange and routing key replaced.
func WithAddress(c mq.Content, exchange, key string) mq.Content {
	return append(mq.NewContent(exchange, key, c.Properties(), len(c.Body())), c.Body()...)
}

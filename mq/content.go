package mq

import (
	"encoding/binary"

	"warren/internal/fields"
)

// Content is the encoding of a message in transit and in storage: its exchange and routing key, its property
// bytes exactly as the client sent them, and its body. It is allocated once, when the content header arrives,
// and is never modified or re-encoded.
//
//	u8 len | exchange | u8 len | routing key | u32 len | properties | body
//
// properties are the property flags and property list of a content header (AMQP 0-9-1 §4.2.6.1), without
// class, weight and body size. The methods assume that the value was created by NewContent or validated by
// ParseContent.
type Content []byte

// NewContent returns a Content without a body and with capacity for bodyBytes, which the caller appends. Both
// names must be short strings (at most 255 bytes).
func NewContent(exchange, routingKey string, properties []byte, bodyBytes int) Content {
	return ContentIn(make([]byte, 0, HeadBytes(exchange, routingKey, properties)+bodyBytes), exchange, routingKey, properties)
}

// HeadBytes returns the size of a Content without its body.
func HeadBytes(exchange, routingKey string, properties []byte) int {
	return 1 + len(exchange) + 1 + len(routingKey) + 4 + len(properties)
}

// ContentIn is like NewContent, but writes to buf.
func ContentIn(buf []byte, exchange, routingKey string, properties []byte) Content {
	c := append(buf[:0], byte(len(exchange)))
	c = append(c, exchange...)
	c = append(c, byte(len(routingKey)))
	c = append(c, routingKey...)
	c = binary.BigEndian.AppendUint32(c, uint32(len(properties)))
	return append(c, properties...)
}

// Layout lists a content with its length, for a request or a response. A decoded one aliases the input.
func (c *Content) Layout(codec *fields.Codec) {
	codec.Bytes(c)
	_, isValid := ParseContent(*c)
	codec.Require(isValid)
}

// ParseContent checks that b is laid out as a Content. It copies nothing.
func ParseContent(b []byte) (Content, bool) {
	pos := 0
	for range 2 {
		if pos >= len(b) {
			return nil, false
		}
		pos += 1 + int(b[pos])
	}
	if pos+4 > len(b) {
		return nil, false
	}
	n := uint64(binary.BigEndian.Uint32(b[pos:]))
	if uint64(pos)+4+n > uint64(len(b)) {
		return nil, false
	}
	return Content(b), true
}

// Exchange returns the name of the exchange that the message was published to.
func (c Content) Exchange() []byte { return c[1 : 1+int(c[0])] }

// RoutingKey returns the key that the message was published with.
func (c Content) RoutingKey() []byte {
	pos := 1 + int(c[0])
	return c[pos+1 : pos+1+int(c[pos])]
}

// Properties returns the property flags and list as the publisher sent them.
func (c Content) Properties() []byte {
	pos := c.propertiesOffset()
	n := int(binary.BigEndian.Uint32(c[pos:]))
	return c[pos+4 : pos+4+n]
}

// Head returns the message without its body. The result is a valid Content.
func (c Content) Head() Content { return c[: len(c)-len(c.Body()) : len(c)-len(c.Body())] }

// Body returns the message's body.
func (c Content) Body() []byte {
	pos := c.propertiesOffset()
	return c[pos+4+int(binary.BigEndian.Uint32(c[pos:])):]
}

func (c Content) propertiesOffset() int {
	pos := 1 + int(c[0])
	return pos + 1 + int(c[pos])
}

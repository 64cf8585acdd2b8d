package amqp10

import (
	"slices"
	"strconv"
	"strings"

	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// ToContent converts a message of a stream. Unless its annotations name an exchange and a routing key, it
// appears as published to the stream through the default exchange. Bytes that are not an AMQP 1.0 message
// become the body of a message without properties.
//
// As on RabbitMQ, the user ID is not validated, because the stream protocol does not inspect messages.
func ToContent(message []byte, stream string) mq.Content { return ToContentIn(nil, message, stream) }

// ToContentIn is like ToContent, but reuses buf if it is large enough.
func ToContentIn(buf, message []byte, stream string) mq.Content {
	m, ok := parse(message)
	if !ok {
		m.body, m.hasEncodedBody = message, true
	}
	c := conversion{key: stream, headers: headerBuilder{bytesLeft: headerBytesMax, valuesLeft: len(message) + extraValues}}
	c.readAnnotations(m.annotations)
	c.readHeader(m.header)
	c.readProperties(m.properties)
	for key, v := range m.application.pairs() {
		if key.kind() == codeString && isShortText(key) {
			c.headers.add(string(key.data), v)
		}
	}
	if ok && m.hasEncodedBody {
		c.Type = encodedType
		c.Present |= format.HasType
	}
	if c.Headers = c.headers.sorted(); len(c.Headers) > 0 {
		c.Present |= format.HasHeaders
	}
	var scratch [256]byte
	properties := format.AppendProperties(scratch[:0], c.Properties)
	buf = slices.Grow(buf[:0], mq.HeadBytes(c.exchange, c.key, properties)+len(m.body))
	return m.appendBody(mq.ContentIn(buf, c.exchange, c.key, properties))
}

// conversion is the head of an AMQP 0-9-1 message under construction.
type conversion struct {
	format.Properties
	exchange, key string
	headers       headerBuilder
}

func (c *conversion) readAnnotations(annotations value) {
	for key, v := range annotations.pairs() {
		if key.kind() == codeSymbol && isShortText(key) {
			c.readAnnotation(string(key.data), v)
		}
	}
}

func (c *conversion) readAnnotation(key string, v value) {
	switch key {
	case annotationExchange:
		c.setText(0, &c.exchange, v)
	case annotationRoutingKey:
		c.setText(0, &c.key, v)
	case annotationType:
		c.setText(format.HasType, &c.Type, v)
	case annotationCC:
		c.headers.add("CC", v)
	case annotationDeaths:
		before := c.headers.bytesLeft
		deaths, _ := c.headers.convert(v, 1)
		header, ok := deathHeader(deaths)
		c.headers.addConverted("x-death", header, ok && c.headers.reserve(len(header)*deathGrowthBytes), before)
	case annotationReceived:
		if v.kind() == codeTimestamp {
			c.headers.add("timestamp_in_ms", value{codeLong, v.data})
		}
	// RabbitMQ before 3.13 wrote the next three annotations, and shovels forward them. The header section
	// takes precedence over them.
	case "x-basic-delivery-mode":
		if v.kind() == codeUbyte && (v.data[0] == 1 || v.data[0] == 2) {
			c.setDurable(v.data[0] == 2)
		}
	case "x-basic-priority":
		c.setPriority(v)
	case "x-basic-expiration":
		if ms, err := strconv.ParseUint(string(v.data), 10, 32); err == nil && v.isText() {
			c.setTTL(ms)
		}
	default:
		if strings.HasPrefix(key, "x-") && !strings.HasPrefix(key, "x-basic-") {
			c.headers.add(key, v)
		}
	}
}

func (c *conversion) readHeader(header value) {
	var f [headerFields]value
	header.fields(f[:])
	if f[fieldDurable].kind() == codeBoolean {
		c.setDurable(f[fieldDurable].isTrue())
	}
	c.setPriority(f[fieldPriority])
	if f[fieldTTL].kind() == codeUint {
		c.setTTL(f[fieldTTL].unsigned())
	}
}

func (c *conversion) readProperties(properties value) {
	var f [propertyFields]value
	properties.fields(f[:])
	c.setID(format.HasMessageID, &c.MessageID, "x-message-id", f[fieldMessageID])
	c.setID(format.HasCorrelationID, &c.CorrelationID, "x-correlation-id", f[fieldCorrelationID])
	c.setText(format.HasContentType, &c.ContentType, f[fieldContentType])
	c.setText(format.HasContentEncoding, &c.ContentEncoding, f[fieldContentEncoding])
	c.setText(format.HasAppID, &c.AppID, f[fieldGroupID])
	if v := f[fieldUserID]; (v.kind() == codeBinary || v.isText()) && isPlainText(string(v.data)) {
		c.set(format.HasUserID, &c.UserID, string(v.data))
	}
	if v := f[fieldReplyTo]; v.isText() {
		if name, ok := parseReplyTo(string(v.data)); ok {
			c.set(format.HasReplyTo, &c.ReplyTo, name)
		}
	}
	if v := f[fieldCreationTime]; v.kind() == codeTimestamp {
		c.Timestamp = truncateToSeconds(v)
		c.Present |= format.HasTimestamp
	}
}

// set sets a property, unless s is too long for an AMQP short string.
func (c *conversion) set(property format.Property, field *string, s string) {
	if len(s) <= fieldtable.ShortStringMax {
		*field = s
		c.Present |= property
	}
}

func (c *conversion) setText(property format.Property, field *string, v value) {
	if v.isText() {
		c.set(property, field, string(v.data))
	}
}

// setID sets a message ID or a correlation ID. An ID that is not a short string becomes a header.
func (c *conversion) setID(property format.Property, field *string, header string, v value) {
	switch {
	case v.kind() == codeUUID:
		c.set(property, field, formatUUID(v.data))
	case v.kind() == codeUlong:
		c.set(property, field, strconv.FormatUint(v.unsigned(), 10))
	case v.kind() == codeBinary:
		before := c.headers.bytesLeft
		_, ok := c.headers.convert(v, 1)
		c.headers.addConverted(header, v.data, ok, before)
	case isShortText(v):
		c.set(property, field, string(v.data))
	case v.isText():
		c.headers.add(header, v)
	}
}

func (c *conversion) setDurable(durable bool) {
	c.DeliveryMode = 1
	if durable {
		c.DeliveryMode = 2
	}
	c.Present |= format.HasDeliveryMode
}

func (c *conversion) setPriority(v value) {
	if v.kind() == codeUbyte {
		c.Priority = v.data[0]
		c.Present |= format.HasPriority
	}
}

func (c *conversion) setTTL(ms uint64) {
	c.set(format.HasExpiration, &c.Expiration, strconv.FormatUint(ms, 10))
}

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
	m, ok := parseMessage(message)
	if !ok {
		m.body, m.hasEncodedBody = message, true
	}
	c := contentBuilder{key: stream, headers: headerBuilder{bytesLeft: headerBytesMax, valuesLeft: len(message) + extraValues}}
	c.readAnnotations(m.annotations)
	c.readHeader(m.header)
	c.readProperties(m.properties)
	for key, v := range m.applicationProperties.pairs() {
		if key.kind() == codeString && isShortText(key) {
			c.headers.add(string(key.data), v)
		}
	}
	if ok && m.hasEncodedBody {
		c.Type = encodedType
		c.Present |= format.HasType
	}
	if c.Headers = c.headers.sortedTable(); len(c.Headers) > 0 {
		c.Present |= format.HasHeaders
	}
	var scratch [256]byte
	properties := format.AppendProperties(scratch[:0], c.Properties)
	buf = slices.Grow(buf[:0], mq.HeadBytes(c.exchange, c.key, properties)+len(m.body))
	return m.appendBody(mq.ContentIn(buf, c.exchange, c.key, properties))
}

// contentBuilder collects the address, properties and headers of an AMQP 0-9-1 message.
type contentBuilder struct {
	format.Properties
	exchange, key string
	headers       headerBuilder
}

func (c *contentBuilder) readAnnotations(annotations value) {
	for key, v := range annotations.pairs() {
		if key.kind() == codeSymbol && isShortText(key) {
			c.readAnnotation(string(key.data), v)
		}
	}
}

func (c *contentBuilder) readAnnotation(key string, v value) {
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
		savedBytesLeft := c.headers.bytesLeft
		deaths, _ := c.headers.convert(v, 1)
		header, ok := toDeathHeader(deaths)
		c.headers.addConverted("x-death", header, ok && c.headers.reserve(len(header)*deathGrowthBytes), savedBytesLeft)
	case annotationReceivedTime:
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

func (c *contentBuilder) readHeader(header value) {
	var f [headerFieldCount]value
	header.readFields(f[:])
	if f[fieldDurable].kind() == codeBoolean {
		c.setDurable(f[fieldDurable].isTrue())
	}
	c.setPriority(f[fieldPriority])
	if f[fieldTTL].kind() == codeUint {
		c.setTTL(f[fieldTTL].toUint64())
	}
}

func (c *contentBuilder) readProperties(properties value) {
	var f [propertyFieldCount]value
	properties.readFields(f[:])
	c.setID(format.HasMessageID, &c.MessageID, "x-message-id", f[fieldMessageID])
	c.setID(format.HasCorrelationID, &c.CorrelationID, "x-correlation-id", f[fieldCorrelationID])
	c.setText(format.HasContentType, &c.ContentType, f[fieldContentType])
	c.setText(format.HasContentEncoding, &c.ContentEncoding, f[fieldContentEncoding])
	c.setText(format.HasAppID, &c.AppID, f[fieldGroupID])
	if v := f[fieldUserID]; (v.kind() == codeBinary || v.isText()) && isPlainText(string(v.data)) {
		c.setString(format.HasUserID, &c.UserID, string(v.data))
	}
	if v := f[fieldReplyTo]; v.isText() {
		if name, ok := parseReplyTo(string(v.data)); ok {
			c.setString(format.HasReplyTo, &c.ReplyTo, name)
		}
	}
	if v := f[fieldCreationTime]; v.kind() == codeTimestamp {
		c.Timestamp = truncateToSeconds(v)
		c.Present |= format.HasTimestamp
	}
}

// setString sets a property, unless s is too long for an AMQP short string.
func (c *contentBuilder) setString(property format.Property, field *string, s string) {
	if len(s) <= fieldtable.ShortStringMax {
		*field = s
		c.Present |= property
	}
}

func (c *contentBuilder) setText(property format.Property, field *string, v value) {
	if v.isText() {
		c.setString(property, field, string(v.data))
	}
}

// setID sets a message ID or a correlation ID. An ID that is not a short string becomes a header.
func (c *contentBuilder) setID(property format.Property, field *string, header string, v value) {
	switch {
	case v.kind() == codeUUID:
		c.setString(property, field, formatUUID(v.data))
	case v.kind() == codeUlong:
		c.setString(property, field, strconv.FormatUint(v.toUint64(), 10))
	case v.kind() == codeBinary:
		savedBytesLeft := c.headers.bytesLeft
		_, ok := c.headers.convert(v, 1)
		c.headers.addConverted(header, v.data, ok, savedBytesLeft)
	case isShortText(v):
		c.setString(property, field, string(v.data))
	case v.isText():
		c.headers.add(header, v)
	}
}

func (c *contentBuilder) setDurable(durable bool) {
	c.DeliveryMode = 1
	if durable {
		c.DeliveryMode = 2
	}
	c.Present |= format.HasDeliveryMode
}

func (c *contentBuilder) setPriority(v value) {
	if v.kind() == codeUbyte {
		c.Priority = v.data[0]
		c.Present |= format.HasPriority
	}
}

func (c *contentBuilder) setTTL(ms uint64) {
	c.setString(format.HasExpiration, &c.Expiration, strconv.FormatUint(ms, 10))
}

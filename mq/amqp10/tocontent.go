package amqp10

import (
	"slices"
	"strconv"
	"strings"

	"warren/mq"
	"warren/mq/amqp10/codec"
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
	for key, v := range m.applicationProperties.Pairs() {
		if key.Kind() == codec.String && isShortText(key) {
			c.headers.add(string(key.Data), v)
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

func (c *contentBuilder) readAnnotations(annotations codec.Value) {
	for key, v := range annotations.Pairs() {
		if key.Kind() == codec.Symbol && isShortText(key) {
			c.readAnnotation(string(key.Data), v)
		}
	}
}

func (c *contentBuilder) readAnnotation(key string, v codec.Value) {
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
		if v.Kind() == codec.Timestamp {
			c.headers.add("timestamp_in_ms", codec.Value{Code: codec.Long, Data: v.Data})
		}
	// RabbitMQ before 3.13 wrote the next three annotations, and shovels forward them. The header section
	// takes precedence over them.
	case "x-basic-delivery-mode":
		if v.Kind() == codec.Ubyte && (v.Data[0] == 1 || v.Data[0] == 2) {
			c.setDurable(v.Data[0] == 2)
		}
	case "x-basic-priority":
		c.setPriority(v)
	case "x-basic-expiration":
		if ms, err := strconv.ParseUint(string(v.Data), 10, 32); err == nil && v.IsText() {
			c.setTTL(ms)
		}
	default:
		if strings.HasPrefix(key, "x-") && !strings.HasPrefix(key, "x-basic-") {
			c.headers.add(key, v)
		}
	}
}

func (c *contentBuilder) readHeader(header codec.Value) {
	var f [headerFieldCount]codec.Value
	header.ReadFields(f[:])
	if f[fieldDurable].Kind() == codec.Boolean {
		c.setDurable(f[fieldDurable].IsTrue())
	}
	c.setPriority(f[fieldPriority])
	if f[fieldTTL].Kind() == codec.Uint {
		c.setTTL(f[fieldTTL].Uint64())
	}
}

func (c *contentBuilder) readProperties(properties codec.Value) {
	var f [propertyFieldCount]codec.Value
	properties.ReadFields(f[:])
	c.setID(format.HasMessageID, &c.MessageID, "x-message-id", f[fieldMessageID])
	c.setID(format.HasCorrelationID, &c.CorrelationID, "x-correlation-id", f[fieldCorrelationID])
	c.setText(format.HasContentType, &c.ContentType, f[fieldContentType])
	c.setText(format.HasContentEncoding, &c.ContentEncoding, f[fieldContentEncoding])
	c.setText(format.HasAppID, &c.AppID, f[fieldGroupID])
	if v := f[fieldUserID]; (v.Kind() == codec.Binary || v.IsText()) && isPlainText(string(v.Data)) {
		c.setString(format.HasUserID, &c.UserID, string(v.Data))
	}
	if v := f[fieldReplyTo]; v.IsText() {
		if name, ok := parseReplyTo(string(v.Data)); ok {
			c.setString(format.HasReplyTo, &c.ReplyTo, name)
		}
	}
	if v := f[fieldCreationTime]; v.Kind() == codec.Timestamp {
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

func (c *contentBuilder) setText(property format.Property, field *string, v codec.Value) {
	if v.IsText() {
		c.setString(property, field, string(v.Data))
	}
}

// setID sets a message ID or a correlation ID. An ID that is not a short string becomes a header.
func (c *contentBuilder) setID(property format.Property, field *string, header string, v codec.Value) {
	switch {
	case v.Kind() == codec.UUID:
		c.setString(property, field, formatUUID(v.Data))
	case v.Kind() == codec.Ulong:
		c.setString(property, field, strconv.FormatUint(v.Uint64(), 10))
	case v.Kind() == codec.Binary:
		savedBytesLeft := c.headers.bytesLeft
		_, ok := c.headers.convert(v, 1)
		c.headers.addConverted(header, v.Data, ok, savedBytesLeft)
	case isShortText(v):
		c.setString(property, field, string(v.Data))
	case v.IsText():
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

func (c *contentBuilder) setPriority(v codec.Value) {
	if v.Kind() == codec.Ubyte {
		c.Priority = v.Data[0]
		c.Present |= format.HasPriority
	}
}

func (c *contentBuilder) setTTL(ms uint64) {
	c.setString(format.HasExpiration, &c.Expiration, strconv.FormatUint(ms, 10))
}

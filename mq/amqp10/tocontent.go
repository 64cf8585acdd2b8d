package amqp10

import (
	"slices"
	"strconv"
	"strings"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

// ToContent converts a message of a stream. Unless its annotations name an exchange and a routing key, it
// appears as published to the stream through the default exchange. Bytes that are not an AMQP 1.0 message
// become the body of a message without properties.
//
// As on RabbitMQ, the user ID is not validated, because the stream protocol does not inspect messages.
func ToContent(message []byte, stream string) mq.Content { return ToContentIn(nil, message, stream) }

// ToContentIn is like ToContent, but reuses buf if it is large enough.
func ToContentIn(buf, message []byte, stream string) mq.Content {
	var m Message
	if !m.split(message) {
		return opaqueContentIn(buf, message, stream)
	}
	p := m.Convert()
	if p.Headers = slices.DeleteFunc(p.Headers, func(f mq.Field) bool { return f.Key == mq.StreamOffsetHeader }); len(p.Headers) == 0 {
		p.Present &^= basic.HasHeaders
	}
	var scratch [256]byte
	properties := basic.Append(scratch[:0], p)
	exchange, key := m.streamAddress(stream)
	buf = slices.Grow(buf[:0], mq.HeadBytes(exchange, key, properties)+m.bodyBytes)
	return m.appendBody(mq.ContentIn(buf, exchange, key, properties))
}

// Convert returns the properties that an AMQP 0-9-1 consumer receives. Deduplication keys and the choices of
// hash exchanges derive from them, so the conversion of a value must not change.
func (h *Head) Convert() basic.Properties {
	c := newConverter(h.encodedBytes())
	for key, v := range entries(h.annotations) {
		c.readAnnotation(key, v)
	}
	c.readHeader(h)
	c.readProperties(codec.ValueOf(h.properties))
	for key, v := range h.ApplicationProperties().Pairs() {
		// Only x-cc selects routing keys, and only the broker writes x-mqtt and the x-death of a dead letter.
		isReserved := key.EqualsText("CC") || key.EqualsText("BCC") || key.EqualsText(MQTTKey) || h.isDeadLetter && key.EqualsText("x-death")
		if key.Kind() == codec.String && isShortText(key) && !isReserved {
			c.headers.add(string(key.Data), v)
		}
	}
	if h.hasEncodedBody {
		c.Type = encodedType
		c.Present |= basic.HasType
	}
	if c.Headers = c.headers.sortedTable(); len(c.Headers) > 0 {
		c.Present |= basic.HasHeaders
	}
	return c.Properties
}

// ConvertAnnotations returns the headers for encoded annotations, sorted by their keys.
func ConvertAnnotations(annotations []byte) mq.Table {
	h := Head{TTLMs: -1, annotations: annotations}
	return h.Convert().Headers
}

// converter collects the properties and headers of an AMQP 0-9-1 message.
type converter struct {
	basic.Properties
	headers headerBuilder
}

func newConverter(encodedBytes int) converter {
	return converter{headers: headerBuilder{bytesLeft: headerBytesMax, valuesLeft: encodedBytes + extraValues}}
}

func (c *converter) readAnnotation(symbol, v codec.Value) {
	if symbol.Kind() != codec.Symbol || !isShortText(symbol) {
		return
	}
	switch key := string(symbol.Data); key {
	case annotationExchange, annotationRoutingKey, MQTTKey:
	case annotationType:
		c.setText(basic.HasType, &c.Type, v)
	case annotationCC:
		c.headers.add("CC", v)
	case annotationDeaths:
		savedBytesLeft, header := c.headers.bytesLeft, deathHeader(parseDeaths(v))
		c.headers.addConverted("x-death", header, len(header) > 0 && c.headers.reserve(len(fieldtable.Append(nil, mq.Table{{Value: header}}))), savedBytesLeft)
	case annotationReceivedTime:
		if v.Kind() == codec.Timestamp {
			c.headers.add("timestamp_in_ms", codec.Value{Code: codec.Long, Data: v.Data})
		}
	default:
		if strings.HasPrefix(key, "x-") && !strings.HasPrefix(key, "x-basic-") {
			c.headers.add(key, v)
		}
	}
}

func (c *converter) readHeader(h *Head) {
	if h.hasDurable {
		c.Present, c.DeliveryMode = c.Present|basic.HasDeliveryMode, 1
		if h.Durable {
			c.DeliveryMode = 2
		}
	}
	if h.HasPriority {
		c.Present, c.Priority = c.Present|basic.HasPriority, h.Priority
	}
	if h.TTLMs >= 0 {
		c.setString(basic.HasExpiration, &c.Expiration, strconv.FormatInt(h.TTLMs, 10))
	}
}

func (c *converter) readProperties(properties codec.Value) {
	var f [FieldCount]codec.Value
	properties.ReadFields(f[:])
	c.setID(basic.HasMessageID, &c.MessageID, "x-message-id", f[FieldMessageID])
	c.setID(basic.HasCorrelationID, &c.CorrelationID, CorrelationIDKey, f[FieldCorrelationID])
	c.setText(basic.HasContentType, &c.ContentType, f[FieldContentType])
	c.setText(basic.HasContentEncoding, &c.ContentEncoding, f[FieldContentEncoding])
	c.setText(basic.HasAppID, &c.AppID, f[FieldGroupID])
	if v := f[FieldUserID]; (v.Kind() == codec.Binary || v.IsText()) && isPlainText(string(v.Data)) {
		c.setString(basic.HasUserID, &c.UserID, string(v.Data))
	}
	if v := f[FieldReplyTo]; v.IsText() {
		if name, ok := parseReplyTo(string(v.Data)); ok {
			c.setString(basic.HasReplyTo, &c.ReplyTo, name)
		}
	}
	if v := f[FieldCreationTime]; v.Kind() == codec.Timestamp {
		c.Timestamp = truncateToSeconds(v)
		c.Present |= basic.HasTimestamp
	}
}

// setString sets a property, unless s is too long for an AMQP short string.
func (c *converter) setString(property basic.Property, field *string, s string) {
	if len(s) <= fieldtable.ShortStringMax {
		*field = s
		c.Present |= property
	}
}

func (c *converter) setText(property basic.Property, field *string, v codec.Value) {
	if v.IsText() {
		c.setString(property, field, string(v.Data))
	}
}

// setID sets a message ID or a correlation ID. An ID that is not a short string becomes a header.
func (c *converter) setID(property basic.Property, field *string, header string, v codec.Value) {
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

package amqp10

import (
	"encoding/binary"
	"math"
	"strconv"
	"strings"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
)

// appendConvertedHead appends the sections of an AMQP 0-9-1 message up to its body. Headers that begin with
// "x-" become annotations. The others become application properties, which cannot be tables, arrays or decimals.
func appendConvertedHead(dst []byte, c mq.Content, redelivered bool) []byte {
	p := readSource(c)
	h := Head{Durable: p.DeliveryMode == 2, HasPriority: p.Has(basic.HasPriority), Priority: p.Priority, TTLMs: -1}
	if ms, err := strconv.ParseInt(p.Expiration, 10, 64); err == nil && ms >= 0 {
		h.TTLMs = min(ms, math.MaxUint32)
	}
	past := history{redelivered: redelivered}
	for _, f := range p.Headers {
		switch f.Key {
		case "x-death":
			deaths, _ := f.Value.([]any)
			past.hasDied = len(deaths) > 0
		case AcquiredCountKey:
			past.hasCounts = true
		case DeliveryCountKey:
			past.failed, _ = mq.Int(f.Value)
		}
	}
	dst = appendAnnotations(h.appendHeader(dst, past), c, &p.Properties)
	dst = appendApplicationProperties(appendProperties(dst, &p), p.Headers)
	if p.Type == encodedType && hasOnlyBodySections(c.Body()) {
		return dst
	}
	return appendDataPrefix(dst, len(c.Body()))
}

// appendDataPrefix appends a data section without its payload.
func appendDataPrefix(dst []byte, payloadBytes int) []byte {
	dst = codec.AppendDescriptor(dst, sectionData)
	if payloadBytes > math.MaxUint8 {
		return binary.BigEndian.AppendUint32(append(dst, codec.Binary|codec.Wide), uint32(payloadBytes))
	}
	return append(dst, codec.Binary, byte(payloadBytes))
}

// hasOnlyBodySections reports whether b has only body sections and a footer. Other sections would let a
// publisher replace the properties, and with them the user ID that the broker has checked.
func hasOnlyBodySections(b []byte) bool {
	var m Message
	return m.split(b) && len(b) > 0 && len(m.body) == len(b)
}

func appendAnnotations(dst []byte, c mq.Content, p *basic.Properties) []byte {
	dst, start, count := beginAnnotations(dst, c)
	appendKey := func(key string) []byte {
		count += 2
		return codec.AppendBytes(dst, codec.Symbol, key)
	}
	if p.Has(basic.HasType) {
		dst = codec.AppendBytes(appendKey(annotationType), codec.String, p.Type)
	}
	for _, f := range p.Headers {
		array, isArray := f.Value.([]any)
		_, isDecimal := f.Value.(mq.Decimal)
		var deaths []deathEntry
		if f.Key == "x-death" {
			deaths = parseDeathHeader(array)
		}
		switch {
		case isDecimal, f.Key == annotationExchange, f.Key == annotationRoutingKey, f.Key == annotationCC,
			f.Key == annotationDeaths, f.Key == annotationType && p.Has(basic.HasType):
		case f.Key == "CC" && isArray:
			dst = appendValue(appendKey(annotationCC), array)
		case len(deaths) > 0:
			dst = appendDeaths(appendKey(annotationDeaths), deaths)
		case strings.HasPrefix(f.Key, "x-"):
			dst = appendValue(appendKey(f.Key), f.Value)
		}
	}
	return codec.Finish(dst, start, count)
}

func appendProperties(dst []byte, p *source) []byte {
	sectionStart := len(dst)
	dst, start := codec.Begin(codec.AppendDescriptor(dst, sectionProperties), codec.List)
	count := 0
	// beginField reports whether the message has the property. If so, it pads the list with nulls up to
	// index, and the caller appends the value.
	beginField := func(index int, property basic.Property) bool {
		if !p.Has(property) {
			return false
		}
		for ; count < index; count++ {
			dst = append(dst, codec.Null)
		}
		count++
		return true
	}
	if beginField(FieldMessageID, basic.HasMessageID) {
		dst = appendID(dst, p.MessageID)
	}
	if beginField(FieldUserID, basic.HasUserID) {
		dst = codec.AppendBytes(dst, codec.Binary, p.UserID)
	}
	if beginField(FieldReplyTo, basic.HasReplyTo) {
		dst = codec.AppendBytes(dst, codec.String, p.replyAddress)
	}
	switch {
	case !beginField(FieldCorrelationID, basic.HasCorrelationID):
	case p.correlationData != nil && !strings.HasPrefix(p.CorrelationID, uuidPrefix):
		dst = codec.AppendBytes(dst, codec.Binary, p.correlationData)
	default:
		dst = appendID(dst, p.CorrelationID)
	}
	if beginField(FieldContentType, basic.HasContentType) {
		dst = codec.AppendBytes(dst, codec.Symbol, p.ContentType)
	}
	if beginField(FieldContentEncoding, basic.HasContentEncoding) {
		dst = codec.AppendBytes(dst, codec.Symbol, p.ContentEncoding)
	}
	if beginField(FieldCreationTime, basic.HasTimestamp) {
		dst = appendTimestamp(dst, p.Timestamp)
	}
	if beginField(FieldGroupID, basic.HasAppID) {
		dst = codec.AppendBytes(dst, codec.String, p.AppID)
	}
	if count == 0 {
		return dst[:sectionStart]
	}
	return codec.Finish(dst, start, count)
}

func appendID(dst []byte, id string) []byte {
	if uuid, ok := parseUUID(id); ok {
		return append(append(dst, codec.UUID), uuid...)
	}
	return codec.AppendBytes(dst, codec.String, id)
}

func appendApplicationProperties(dst []byte, headers mq.Table) []byte {
	sectionStart := len(dst)
	dst, start := codec.Begin(codec.AppendDescriptor(dst, sectionApplication), codec.Map)
	count := 0
	for _, f := range headers {
		switch f.Value.(type) {
		case mq.Table, []any, mq.Decimal:
			continue
		}
		if !strings.HasPrefix(f.Key, "x-") {
			dst = appendValue(codec.AppendBytes(dst, codec.String, f.Key), f.Value)
			count += 2
		}
	}
	if count == 0 {
		return dst[:sectionStart]
	}
	return codec.Finish(dst, start, count)
}

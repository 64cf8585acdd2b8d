package amqp10

import (
	"math"
	"strings"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/format"
)

// AppendMessage appends c as an AMQP 1.0 message. Headers that begin with "x-" become annotations.
// The others become application properties, which cannot be tables, arrays or decimals.
func AppendMessage(dst []byte, c mq.Content) []byte {
	p, _ := format.Decode(c) // malformed properties count as absent
	dst = appendHeader(dst, c, &p)
	dst = appendAnnotations(dst, c, &p)
	dst = appendProperties(dst, &p)
	dst = appendApplicationProperties(dst, p.Headers)
	if p.Type == encodedType && hasOnlyBodySections(c.Body()) {
		return append(dst, c.Body()...)
	}
	return codec.AppendBytes(codec.AppendDescriptor(dst, sectionData), codec.Binary, c.Body())
}

// hasOnlyBodySections reports whether b has only body sections and a footer. Other sections would let a
// publisher replace the properties, and with them the user ID that the broker has checked.
func hasOnlyBodySections(b []byte) bool {
	m, ok := parseMessage(b)
	return ok && len(b) > 0 && len(m.body) == len(b)
}

func appendHeader(dst []byte, c mq.Content, p *format.Properties) []byte {
	dst, start := codec.Begin(codec.AppendDescriptor(dst, sectionHeader), codec.List)
	dst = codec.AppendBool(dst, p.DeliveryMode == 2)
	if p.Has(format.HasPriority) {
		dst = append(dst, codec.Ubyte, p.Priority)
	} else {
		dst = append(dst, codec.Null)
	}
	if ms := format.TTL(c); ms >= 0 {
		dst = codec.AppendUint(dst, uint32(min(ms, math.MaxUint32)))
	} else {
		dst = append(dst, codec.Null)
	}
	firstAcquirer := len(format.ReadDeaths(p.Headers)) == 0
	return codec.Finish(codec.AppendUint(codec.AppendBool(dst, firstAcquirer), 0), start, headerFieldCount)
}

func appendAnnotations(dst []byte, c mq.Content, p *format.Properties) []byte {
	dst, start := codec.Begin(codec.AppendDescriptor(dst, sectionAnnotations), codec.Map)
	count := 0
	appendKey := func(key string) []byte {
		count += 2
		return codec.AppendBytes(dst, codec.Symbol, key)
	}
	dst = codec.AppendBytes(appendKey(annotationRoutingKey), codec.String, c.RoutingKey())
	dst = codec.AppendBytes(appendKey(annotationExchange), codec.String, c.Exchange())
	if p.Has(format.HasType) {
		dst = codec.AppendBytes(appendKey(annotationType), codec.String, p.Type)
	}
	for _, f := range p.Headers {
		array, isArray := f.Value.([]any)
		_, isDecimal := f.Value.(mq.Decimal)
		switch {
		case isDecimal, f.Key == annotationExchange, f.Key == annotationRoutingKey, f.Key == annotationCC,
			f.Key == annotationDeaths, f.Key == annotationType && p.Has(format.HasType):
		case f.Key == "CC" && isArray:
			dst = appendValue(appendKey(annotationCC), array)
		case f.Key == "x-death" && isValidDeathHeader(array):
			dst = appendDeaths(appendKey(annotationDeaths), array)
		case strings.HasPrefix(f.Key, "x-"):
			dst = appendValue(appendKey(f.Key), f.Value)
		}
	}
	return codec.Finish(dst, start, count)
}

func appendProperties(dst []byte, p *format.Properties) []byte {
	sectionStart := len(dst)
	dst, start := codec.Begin(codec.AppendDescriptor(dst, sectionProperties), codec.List)
	count := 0
	// beginField reports whether the message has the property. If so, it pads the list with nulls up to
	// index, and the caller appends the value.
	beginField := func(index int, property format.Property) bool {
		if !p.Has(property) {
			return false
		}
		for ; count < index; count++ {
			dst = append(dst, codec.Null)
		}
		count++
		return true
	}
	if beginField(fieldMessageID, format.HasMessageID) {
		dst = appendID(dst, p.MessageID)
	}
	if beginField(fieldUserID, format.HasUserID) {
		dst = codec.AppendBytes(dst, codec.Binary, p.UserID)
	}
	if beginField(fieldReplyTo, format.HasReplyTo) {
		dst = codec.AppendBytes(dst, codec.String, queueAddress(p.ReplyTo))
	}
	if beginField(fieldCorrelationID, format.HasCorrelationID) {
		dst = appendID(dst, p.CorrelationID)
	}
	if beginField(fieldContentType, format.HasContentType) {
		dst = codec.AppendBytes(dst, codec.Symbol, p.ContentType)
	}
	if beginField(fieldContentEncoding, format.HasContentEncoding) {
		dst = codec.AppendBytes(dst, codec.Symbol, p.ContentEncoding)
	}
	if beginField(fieldCreationTime, format.HasTimestamp) {
		dst = appendTimestamp(dst, p.Timestamp)
	}
	if beginField(fieldGroupID, format.HasAppID) {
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

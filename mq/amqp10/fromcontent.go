package amqp10

import (
	"math"
	"strings"

	"warren/mq"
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
	return appendBytes(appendDescriptor(dst, sectionData), codeBinary, c.Body())
}

// hasOnlyBodySections reports whether b has only body sections and a footer. Other sections would let a
// publisher replace the properties, and with them the user ID that the broker has checked.
func hasOnlyBodySections(b []byte) bool {
	m, ok := parseMessage(b)
	return ok && len(b) > 0 && len(m.body) == len(b)
}

func appendHeader(dst []byte, c mq.Content, p *format.Properties) []byte {
	dst, start := beginCompound(appendDescriptor(dst, sectionHeader), codeList)
	dst = appendFlag(dst, p.DeliveryMode == 2)
	if p.Has(format.HasPriority) {
		dst = append(dst, codeUbyte, p.Priority)
	} else {
		dst = append(dst, codeNull)
	}
	if ms := format.TTL(c); ms >= 0 {
		dst = appendUint(dst, uint32(min(ms, math.MaxUint32)))
	} else {
		dst = append(dst, codeNull)
	}
	firstAcquirer := len(format.ReadDeaths(p.Headers)) == 0
	return finishCompound(appendUint(appendFlag(dst, firstAcquirer), 0), start, headerFieldCount)
}

func appendFlag(dst []byte, flag bool) []byte {
	if flag {
		return append(dst, codeTrue)
	}
	return append(dst, codeFalse)
}

func appendAnnotations(dst []byte, c mq.Content, p *format.Properties) []byte {
	dst, start := beginCompound(appendDescriptor(dst, sectionAnnotations), codeMap)
	count := 0
	appendKey := func(key string) []byte {
		count += 2
		return appendBytes(dst, codeSymbol, key)
	}
	dst = appendBytes(appendKey(annotationRoutingKey), codeString, c.RoutingKey())
	dst = appendBytes(appendKey(annotationExchange), codeString, c.Exchange())
	if p.Has(format.HasType) {
		dst = appendBytes(appendKey(annotationType), codeString, p.Type)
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
	return finishCompound(dst, start, count)
}

func appendProperties(dst []byte, p *format.Properties) []byte {
	sectionStart := len(dst)
	dst, start := beginCompound(appendDescriptor(dst, sectionProperties), codeList)
	count := 0
	// beginField reports whether the message has the property. If so, it pads the list with nulls up to
	// index, and the caller appends the value.
	beginField := func(index int, property format.Property) bool {
		if !p.Has(property) {
			return false
		}
		for ; count < index; count++ {
			dst = append(dst, codeNull)
		}
		count++
		return true
	}
	if beginField(fieldMessageID, format.HasMessageID) {
		dst = appendID(dst, p.MessageID)
	}
	if beginField(fieldUserID, format.HasUserID) {
		dst = appendBytes(dst, codeBinary, p.UserID)
	}
	if beginField(fieldReplyTo, format.HasReplyTo) {
		dst = appendBytes(dst, codeString, queueAddress(p.ReplyTo))
	}
	if beginField(fieldCorrelationID, format.HasCorrelationID) {
		dst = appendID(dst, p.CorrelationID)
	}
	if beginField(fieldContentType, format.HasContentType) {
		dst = appendBytes(dst, codeSymbol, p.ContentType)
	}
	if beginField(fieldContentEncoding, format.HasContentEncoding) {
		dst = appendBytes(dst, codeSymbol, p.ContentEncoding)
	}
	if beginField(fieldCreationTime, format.HasTimestamp) {
		dst = appendTimestamp(dst, p.Timestamp)
	}
	if beginField(fieldGroupID, format.HasAppID) {
		dst = appendBytes(dst, codeString, p.AppID)
	}
	if count == 0 {
		return dst[:sectionStart]
	}
	return finishCompound(dst, start, count)
}

func appendID(dst []byte, id string) []byte {
	if uuid, ok := parseUUID(id); ok {
		return append(append(dst, codeUUID), uuid...)
	}
	return appendBytes(dst, codeString, id)
}

func appendApplicationProperties(dst []byte, headers mq.Table) []byte {
	sectionStart := len(dst)
	dst, start := beginCompound(appendDescriptor(dst, sectionApplication), codeMap)
	count := 0
	for _, f := range headers {
		switch f.Value.(type) {
		case mq.Table, []any, mq.Decimal:
			continue
		}
		if !strings.HasPrefix(f.Key, "x-") {
			dst = appendValue(appendBytes(dst, codeString, f.Key), f.Value)
			count += 2
		}
	}
	if count == 0 {
		return dst[:sectionStart]
	}
	return finishCompound(dst, start, count)
}

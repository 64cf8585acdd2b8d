package amqp10

import (
	"encoding/binary"
	"math"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
)

// AppendHead encodes any stored message for delivery. The payload is head, which extends dst, followed by body
// and footer. Those two alias c, so a large body need not be copied. For a message that was published with AMQP
// 1.0, it allocates only if there are several data sections.
func AppendHead(dst []byte, c mq.Content, redelivered bool) (head, body, footer []byte) {
	if !IsHead(c.Properties()) {
		return appendConvertedHead(dst, c, redelivered), c.Body(), nil
	}
	h := ReadHead(c)
	dst, start, count := beginAnnotations(h.appendHeader(dst, h.history(redelivered)), c)
	for key, v := range entries(h.annotations) {
		if !key.EqualsText(annotationExchange) && !key.EqualsText(annotationRoutingKey) {
			dst, count = codec.AppendValue(codec.AppendValue(dst, key), v), count+2
		}
	}
	dst = append(append(codec.Finish(dst, start, count), h.properties...), h.applicationProperties...)
	if _, _, rest := splitDataPrefix(h.dataPrefixes); len(rest) > 0 {
		return dst, joinDataSections(h.dataPrefixes, c.Body()), h.footer
	}
	return append(dst, h.dataPrefixes...), c.Body(), h.footer
}

// AppendMessage appends any stored message as an AMQP 1.0 message.
func AppendMessage(dst []byte, c mq.Content) []byte {
	dst, body, footer := AppendHead(dst, c, false)
	return append(append(dst, body...), footer...)
}

// history is what the header of a delivery tells about the earlier deliveries of a message.
type history struct {
	redelivered, hasDied, hasCounts bool
	failed                          int64 // the value of x-delivery-count
}

func (h *Head) history(redelivered bool) history {
	past := history{redelivered: redelivered, hasDied: h.isDeadLetter}
	if redelivered || h.isDeadLetter {
		past.hasCounts = lookup(h.annotations, AcquiredCountKey).Code != 0
		past.failed, _ = lookup(h.annotations, DeliveryCountKey).Integer()
	}
	return past
}

func (h *Head) appendHeader(dst []byte, past history) []byte {
	dst, start := h.beginHeader(dst)
	isFirst, failed := !past.redelivered && !past.hasDied, int64(0)
	if !isFirst && past.hasCounts { // otherwise the counts are the publisher's
		failed = min(max(past.failed, 0), math.MaxUint32)
	}
	return codec.Finish(codec.AppendUint(codec.AppendBool(dst, isFirst), uint32(failed)), start, headerFieldCount)
}

// beginHeader starts the header section with the fields up to ttl. The caller calls codec.Finish.
func (h *Head) beginHeader(dst []byte) (_ []byte, start int) {
	dst, start = codec.Begin(codec.AppendDescriptor(dst, sectionHeader), codec.List)
	dst = codec.AppendBool(dst, h.Durable)
	if h.HasPriority {
		dst = append(dst, codec.Ubyte, h.Priority)
	} else {
		dst = append(dst, codec.Null)
	}
	if h.TTLMs >= 0 {
		dst = codec.AppendUint(dst, uint32(h.TTLMs))
	} else {
		dst = append(dst, codec.Null)
	}
	return dst, start
}

// beginAnnotations starts the message annotations with the message's address. The caller appends further
// entries, adds their keys and values to count, and calls codec.Finish.
func beginAnnotations(dst []byte, c mq.Content) (_ []byte, start, count int) {
	dst, start = codec.Begin(codec.AppendDescriptor(dst, sectionAnnotations), codec.Map)
	dst = codec.AppendBytes(codec.AppendSymbol(dst, annotationRoutingKey), codec.String, c.RoutingKey())
	dst = codec.AppendBytes(codec.AppendSymbol(dst, annotationExchange), codec.String, c.Exchange())
	return dst, start, 4
}

// splitDataPrefix splits the first prefix off Head.dataPrefixes, and returns the size of its payload. All
// results are zero if b is malformed.
func splitDataPrefix(b []byte) (prefix []byte, payloadBytes uint32, rest []byte) {
	for rest = b; len(rest) > 0 && rest[0] == codec.Described; {
		_, rest, _ = codec.Split(rest[1:])
	}
	switch {
	case len(rest) >= 2 && rest[0] == codec.Binary:
		payloadBytes, rest = uint32(rest[1]), rest[2:]
	case len(rest) >= 5 && rest[0] == codec.Binary|codec.Wide:
		payloadBytes, rest = binary.BigEndian.Uint32(rest[1:]), rest[5:]
	default:
		return nil, 0, nil
	}
	return b[:len(b)-len(rest)], payloadBytes, rest
}

// joinDataSections restores the data sections of a stored body.
func joinDataSections(prefixes, body []byte) []byte {
	sections := mq.Uncleared(len(prefixes) + len(body))
	for len(prefixes) > 0 {
		prefix, size, rest := splitDataPrefix(prefixes)
		n := min(uint64(size), uint64(len(body)))
		sections, body, prefixes = appendInPieces(append(sections, prefix...), body[:n]), body[n:], rest
	}
	return sections
}

// Fields are the parts of a message that a filter reads. An absent section is the zero Value.
type Fields struct {
	Priority                          uint8
	HasPriority                       bool
	Properties, ApplicationProperties codec.Value
}

// ReadFields returns the fields of any stored message, as an AMQP 1.0 consumer receives them. They alias c or
// *scratch, which is reused. It allocates only for a message of another protocol.
func ReadFields(c mq.Content, scratch *[]byte) Fields {
	if IsHead(c.Properties()) {
		h := ReadHead(c)
		return Fields{h.Priority, h.HasPriority, codec.ValueOf(h.properties), h.ApplicationProperties()}
	}
	p := readSource(c)
	b := appendProperties((*scratch)[:0], &p)
	*scratch = appendApplicationProperties(b, p.Headers)
	return Fields{p.Priority, p.Has(basic.HasPriority), codec.ValueOf(b), codec.ValueOf((*scratch)[len(b):])}
}

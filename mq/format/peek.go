package format

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"warren/mq"
	"warren/mq/fieldtable"
)

// takeFirst removes and returns the property that is encoded first. The set must not be empty.
func (set *Property) takeFirst() Property {
	first := Property(1) << (15 - bits.LeadingZeros16(uint16(*set)))
	*set &^= first
	return first
}

// reader iterates over a property list without allocating. It stops at the first error, which is recorded in
// errText.
type reader struct {
	unreadProperties Property
	rest             []byte
	errText          string
}

func newReader(b []byte) reader {
	if len(b) < 2 {
		return reader{errText: "too short"}
	}
	present := Property(binary.BigEndian.Uint16(b))
	if present&hasUnknown != 0 { // an unknown property cannot be skipped
		return reader{errText: "unknown property flags"}
	}
	return reader{unreadProperties: present, rest: b[2:]}
}

func (r *reader) fail(fault string) { *r = reader{errText: fault} }

// next returns the next property and its bytes, or nil after an error. The bytes exclude the length prefix of
// a short string, but include that of the headers.
func (r *reader) next() (Property, []byte) {
	property, b := r.unreadProperties.takeFirst(), r.rest
	start, end := 0, uint64(1)
	switch property {
	case HasDeliveryMode, HasPriority:
	case HasTimestamp:
		end = 8
	case HasHeaders:
		if end = 4; len(b) >= 4 {
			end += uint64(binary.BigEndian.Uint32(b))
		}
	default:
		if start = 1; len(b) >= 1 {
			end += uint64(b[0])
		}
	}
	if end > uint64(len(b)) {
		r.fail("too short")
		return property, nil
	}
	r.rest = b[end:]
	return property, b[start:end:end]
}

// finish returns the error of a complete iteration, if any. As in RabbitMQ, trailing bytes are an error.
func (r *reader) finish() error {
	if len(r.rest) > 0 {
		r.fail("trailing octets")
	}
	if r.errText != "" {
		return mq.Errorf(mq.SyntaxError, "cannot decode 'content properties': %s", r.errText)
	}
	return nil
}

// seekProperty returns the bytes of one property, as next does, and the bytes that follow it. value is nil if the
// property is absent.
func seekProperty(b []byte, want Property) (value, rest []byte) {
	r := newReader(b)
	for r.unreadProperties&want != 0 {
		_, value = r.next()
	}
	return value, r.rest
}

// peekProperty returns the bytes of one property as a slice of b, or nil. An absent property costs
// one test of the flags.
func peekProperty(b []byte, want Property) (value []byte) {
	if hasProperty(b, want) {
		value, _ = seekProperty(b, want)
	}
	return value
}

func hasProperty(b []byte, want Property) bool {
	return len(b) >= 2 && Property(binary.BigEndian.Uint16(b))&want != 0
}

// PeekProperties returns the properties that a publish depends on, and checks the lengths of all properties.
// It does not allocate: the slices alias b, and are nil for absent properties. headers is a field table with
// its length, whose entries are not validated.
func PeekProperties(b []byte) (deliveryMode, priority uint8, expiration, headers, userID []byte, err error) {
	r := newReader(b)
	for r.unreadProperties != 0 {
		switch property, v := r.next(); {
		case v == nil:
		case property == HasDeliveryMode:
			deliveryMode = v[0]
		case property == HasHeaders:
			headers = v
		case property == HasPriority:
			priority = v[0]
		case property == HasExpiration:
			expiration = v
		case property == HasUserID:
			userID = v
		}
	}
	if err := r.finish(); err != nil {
		return 0, 0, nil, nil, nil, err
	}
	return deliveryMode, priority, expiration, headers, userID, nil
}

// CheckProperties validates the property flags and list, including the headers table, without allocating.
func CheckProperties(b []byte) error {
	_, _, _, headers, _, err := PeekProperties(b)
	if fault := fieldtable.Check(headers); fault != "" {
		return mq.Errorf(mq.SyntaxError, "cannot decode 'headers': %s", fault)
	}
	return err
}

// PeekReplyTo returns the reply-to property as a slice of b, or nil.
func PeekReplyTo(b []byte) []byte { return peekProperty(b, HasReplyTo) }

// WithReplyTo returns a copy of b with its reply-to property set to the short string replyTo. b must have
// that property.
func WithReplyTo(b []byte, replyTo string) []byte {
	value, rest := seekProperty(b, HasReplyTo)
	out := append(make([]byte, 0, len(b)-len(value)+len(replyTo)), b[:len(b)-len(rest)-len(value)-1]...)
	return append(fieldtable.AppendShortString(out, replyTo), rest...)
}

// withoutHeader returns a copy of b without one header. All other bytes stay as they are.
func withoutHeader(b []byte, key string) []byte {
	headers, rest := seekProperty(b, HasHeaders)
	if headers == nil {
		return slices.Clone(b)
	}
	out := append(make([]byte, 0, len(b)), b[:len(b)-len(rest)-len(headers)]...)
	return append(fieldtable.AppendWithout(out, headers, key), rest...)
}

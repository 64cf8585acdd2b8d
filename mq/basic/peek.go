package basic

import (
	"encoding/binary"
	"math/bits"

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

// Peek returns the bytes of one property as a slice of b, or nil. An absent property costs
// one test of the flags.
func Peek(b []byte, want Property) (value []byte) {
	if Has(b, want) {
		value, _ = seekProperty(b, want)
	}
	return value
}

// Has reports whether b has any property of a set.
func Has(b []byte, want Property) bool {
	return len(b) >= 2 && Property(binary.BigEndian.Uint16(b))&want != 0
}

// PeekPublish returns the properties that a publish depends on, and checks the lengths of all properties.
// It does not allocate: the slices alias b, and are nil for absent properties. headers is a field table with
// its length, whose entries are not validated.
func PeekPublish(b []byte) (deliveryMode, priority uint8, expiration, headers, userID []byte, err error) {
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

// Check validates the property flags and list, including the headers table, without allocating.
func Check(b []byte) error {
	_, _, _, headers, _, err := PeekPublish(b)
	if fault := fieldtable.Check(headers); fault != "" {
		return mq.Errorf(mq.SyntaxError, "cannot decode 'headers': %s", fault)
	}
	return err
}

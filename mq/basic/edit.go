package basic

import (
	"encoding/binary"
	"slices"

	"warren/mq/fieldtable"
)

// WithReplyTo returns a copy of b with its reply-to property set to the short string replyTo. b must have
// that property.
func WithReplyTo(b []byte, replyTo string) []byte {
	value, rest := seekProperty(b, HasReplyTo)
	out := append(make([]byte, 0, len(b)-len(value)+len(replyTo)), b[:len(b)-len(rest)-len(value)-1]...)
	return append(fieldtable.AppendShortString(out, replyTo), rest...)
}

// WithoutHeader returns a copy of b without one header. All other bytes stay as they are.
func WithoutHeader(b []byte, key string) []byte {
	headers, rest := seekProperty(b, HasHeaders)
	if headers == nil {
		return slices.Clone(b)
	}
	out := append(make([]byte, 0, len(b)), b[:len(b)-len(rest)-len(headers)]...)
	return append(fieldtable.AppendWithout(out, headers, key), rest...)
}

// Merge applies the encoded properties in overrides to b, and removes those in drop. The others keep their
// exact bytes. It returns nil if b is malformed.
func Merge(b, overrides []byte, drop Property) []byte {
	originalReader, overrideReader := newReader(b), newReader(overrides)
	present := originalReader.unreadProperties&^drop | overrideReader.unreadProperties
	list := binary.BigEndian.AppendUint16(make([]byte, 0, len(b)+len(overrides)), uint16(present))
	for remaining := originalReader.unreadProperties | overrideReader.unreadProperties; remaining != 0; {
		property := remaining.takeFirst()
		encoded := originalReader.readEncoded(property)
		if override := overrideReader.readEncoded(property); override != nil {
			encoded = override
		}
		if present&property != 0 {
			list = append(list, encoded...)
		}
	}
	if originalReader.finish() != nil {
		return nil
	}
	return list
}

// readEncoded reads a property, which must be the next one if it is present, and returns it with its length.
func (r *reader) readEncoded(property Property) []byte {
	if r.unreadProperties&property == 0 {
		return nil
	}
	start := r.rest
	r.next()
	return start[:len(start)-len(r.rest)]
}

// AppendWithFields appends b, with encoded fields added to the end of its headers. It appends at most
// len(b)+4+len(fields) bytes.
func AppendWithFields(dst, b, fields []byte) []byte {
	r := newReader(b)
	dst = binary.BigEndian.AppendUint16(dst, uint16(r.unreadProperties|HasHeaders))
	dst = append(dst, r.readEncoded(HasContentType)...)
	dst = append(dst, r.readEncoded(HasContentEncoding)...)
	old := r.readEncoded(HasHeaders)
	old = old[min(4, len(old)):]
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(old)+len(fields)))
	return append(append(append(dst, old...), fields...), r.rest...)
}

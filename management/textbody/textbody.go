// Package textbody reads and replaces the text of an AMQP 1.0 body that is a single value, as that of a JMS
// TextMessage is. Such a body is stored with its encoding, so it would otherwise appear as binary data.
package textbody

import (
	"sort"

	"warren/mq/amqp10/codec"
)

// The two descriptors of an amqp-value section (AMQP 1.0 §3.2.8).
const (
	valueCode = 0x77
	valueName = "amqp:amqp-value:*"
)

// Find returns the content of a body that is a string, a symbol or a binary value, and the size of the whole content.
// start holds the first bytes of a body of bodyBytes. The content aliases start, and need not be valid UTF-8.
func Find(start []byte, bodyBytes int) (content []byte, contentBytes int, ok bool) {
	_, size, ok := parseValue(start)
	if !ok {
		return nil, 0, false
	}
	// The content follows the shortest prefix that parses.
	offset := sort.Search(len(start), func(n int) bool {
		_, _, complete := codec.ParsePrefix(start[:n])
		return complete
	})
	if uint64(offset)+size > uint64(bodyBytes) {
		return nil, 0, false
	}
	return start[offset:min(len(start), offset+int(size))], int(size), true
}

// Replace returns a body with the same type of value as the original, and another content. It omits the footer, which
// describes the old content.
func Replace(original []byte, content string) (body []byte, ok bool) {
	kind, _, ok := parseValue(original)
	if !ok {
		return nil, false
	}
	return codec.AppendBytes(codec.AppendDescriptor(nil, valueCode), kind, content), true
}

// parseValue parses the start of an amqp-value section whose type can hold text.
func parseValue(start []byte) (kind byte, size uint64, ok bool) {
	v, size, ok := codec.ParsePrefix(start)
	if !ok || !isValueDescriptor(v.Descriptor()) {
		return 0, 0, false
	}
	return v.Kind(), size, v.IsText() || v.Kind() == codec.Binary
}

func isValueDescriptor(d codec.Value) bool {
	if d.Kind() == codec.Ulong {
		return d.Uint64() == valueCode
	}
	return d.EqualsText(valueName)
}

package format

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

// The functions in this file return an edited copy of a message. Other properties and headers keep their
// exact bytes. A message with malformed properties is returned unchanged. An AMQP 1.0 message keeps its
// encoding if the edit concerns only its annotations, and is otherwise converted.

// originalCCHeader is the header that preserves the value of CC without affecting routing.
const originalCCHeader = "x-original-cc"

// WithHeader sets a header.
func WithHeader(c mq.Content, key string, value any) mq.Content {
	if IsAMQP10(c) && amqp10.IsAnnotation(key) {
		return amqp10.Annotate(c, amqp10.AppendAnnotation(nil, key, value))
	}
	return editHeaders(c, mq.Table{{Key: key, Value: value}}, key)
}

// WithoutHeader removes a header.
func WithoutHeader(c mq.Content, key string) mq.Content {
	if IsAMQP10(c) && amqp10.IsAnnotation(key) {
		c = amqp10.Annotate(c, nil, key)
	}
	if _, ok := lookupHeader(c, key); !ok {
		return c
	}
	return editHeaders(c, nil, key)
}

// WithHeaderEntry prepends an entry to a header that is an array. Any other value of that
// header becomes the second element.
func WithHeaderEntry(c mq.Content, key string, entry mq.Table) mq.Content {
	entries := []any{entry}
	if old, ok := lookupHeader(c, key); ok {
		if list, isArray := old.([]any); isArray {
			entries = append(entries, list...)
		} else {
			entries = append(entries, old)
		}
	}
	return WithHeader(c, key, entries)
}

// WithoutCopies removes a message's additional routing keys: it renames the CC header to x-original-cc, and
// removes BCC. A message that has neither header is returned as is.
func WithoutCopies(c mq.Content) mq.Content {
	if IsAMQP10(c) {
		return amqp10.RenameCC(c, originalCCHeader)
	}
	if keys, ok := lookupHeader(c, ccHeader); ok {
		return editHeaders(c, mq.Table{{Key: originalCCHeader, Value: keys}}, originalCCHeader, ccHeader, bccHeader)
	}
	return WithoutHeader(c, bccHeader)
}

// WithoutProperty removes a set of properties.
func WithoutProperty(c mq.Content, set basic.Property) mq.Content {
	if !basic.Has(Properties091(c), set) {
		return c
	}
	return mergeProperties(c, []byte{0, 0}, set)
}

// WithOverrides sets the properties that are present in p.
func WithOverrides(c mq.Content, p basic.Properties) mq.Content {
	return mergeProperties(c, basic.Append(nil, p), 0)
}

// lookupHeader returns one header. It decodes the headers only if their bytes contain the key.
func lookupHeader(c mq.Content, key string) (any, bool) {
	if !bytes.Contains(peek(c, basic.HasHeaders), []byte(key)) {
		return nil, false
	}
	return Headers(c).Get(key)
}

// editHeaders removes headers, and then appends others.
func editHeaders(c mq.Content, add mq.Table, remove ...string) mq.Content {
	table := peek(c, basic.HasHeaders)
	if table == nil {
		table = make([]byte, 4)
	}
	if fieldtable.Check(table) != "" {
		return c
	}
	for _, key := range remove {
		table = fieldtable.AppendWithout(make([]byte, 0, len(table)), table, key)
	}
	added := fieldtable.Append(nil, add)[4:]
	size := len(table) - 4 + len(added)
	list := binary.BigEndian.AppendUint16(make([]byte, 0, 2+4+size), uint16(basic.HasHeaders))
	list = binary.BigEndian.AppendUint32(list, uint32(size))
	return mergeProperties(c, append(append(list, table[4:]...), added...), 0)
}

// mergeProperties applies the encoded properties in overrides to a message, and removes those in drop.
func mergeProperties(c mq.Content, overrides []byte, drop basic.Property) mq.Content {
	if merged := basic.Merge(Properties091(c), overrides, drop); merged != nil {
		return withProperties(c, merged)
	}
	return c
}

// WithAnnotations adds the annotations of a message's returns, the latest first, to the message or its Head.
// An AMQP 0-9-1 message gets them as headers.
func WithAnnotations(c mq.Content, returned string) mq.Content {
	if returned == "" {
		return c
	}
	annotations := amqp10.CompactReturnAnnotations([]byte(returned))
	if IsAMQP10(c) {
		return amqp10.Annotate(c, annotations)
	}
	headers := amqp10.ConvertAnnotations(annotations)
	old := slices.DeleteFunc(Headers(c), func(f mq.Field) bool {
		_, isReplaced := slices.BinarySearchFunc(headers, f.Key, func(h mq.Field, key string) int { return strings.Compare(h.Key, key) })
		return isReplaced
	})
	return WithOverrides(c, basic.Properties{Present: basic.HasHeaders, Headers: append(old, headers...)})
}

package amqp10

import (
	"bytes"
	"iter"
	"slices"
	"strings"
	"time"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// Annotations are kept as the entries of their map: alternating encoded keys and values, without a size or a
// count. New entries precede the old ones, so that a conversion that exceeds its limit omits the old ones.

// entriesOf returns the entries of a map, or nil for another type.
func entriesOf(v codec.Value) []byte {
	switch {
	case v.Code == codec.Map && len(v.Data) >= 1:
		return v.Data[1:]
	case v.Code == codec.Map|codec.Wide && len(v.Data) >= 4:
		return v.Data[4:]
	}
	return nil
}

// entries yields the annotations in b, up to the first malformed one.
func entries(b []byte) iter.Seq2[codec.Value, codec.Value] {
	return func(yield func(key, v codec.Value) bool) {
		for len(b) > 0 {
			key, rest, _ := codec.Split(b)
			v, rest, ok := codec.Split(rest)
			if !ok || !yield(key, v) {
				return
			}
			b = rest
		}
	}
}

// lookup returns the value of an annotation, or the zero Value.
func lookup(annotations []byte, name string) codec.Value {
	for key, v := range entries(annotations) {
		if isSymbol(key, name) {
			return v
		}
	}
	return codec.Value{}
}

func isSymbol(v codec.Value, s string) bool { return v.Kind() == codec.Symbol && string(v.Data) == s }

// IsAnnotation reports whether an AMQP 0-9-1 header corresponds to the annotation of the same name.
func IsAnnotation(header string) bool {
	switch header {
	case annotationExchange, annotationRoutingKey, annotationCC, annotationDeaths, annotationReceivedTime, "x-death":
		return false
	}
	return strings.HasPrefix(header, "x-") && !strings.HasPrefix(header, "x-basic-")
}

// AppendAnnotation appends an annotation, whose value has a type of mq.Table.
func AppendAnnotation(dst []byte, key string, value any) []byte {
	return appendValue(codec.AppendSymbol(dst, key), value)
}

// appendMerged appends the annotations in set, and then those in old whose keys are neither in set nor in
// remove.
func appendMerged(dst, old, set []byte, remove ...string) []byte {
	replaced := make([][]byte, 0, 8)
	for key := range entries(set) {
		replaced = append(replaced, key.Data)
	}
	slices.SortFunc(replaced, bytes.Compare)
	dst = append(dst, set...)
	for key, v := range entries(old) {
		_, isReplaced := slices.BinarySearchFunc(replaced, key.Data, bytes.Compare)
		if !key.IsText() || !isReplaced && !slices.ContainsFunc(remove, key.EqualsText) {
			dst = codec.AppendValue(codec.AppendValue(dst, key), v)
		}
	}
	return dst
}

// Annotate returns a copy of a stored AMQP 1.0 message, or of its Content.Head, with the annotations in set and
// without those in remove.
func Annotate(c mq.Content, set []byte, remove ...string) mq.Content {
	h := ReadHead(c)
	h.annotations = appendMerged(make([]byte, 0, 256), h.annotations, set, remove...)
	return h.content(string(c.Exchange()), string(c.RoutingKey()), c.Body())
}

// RenameCC gives the annotation x-cc another name, so that it no longer selects queues. A message without it is not
// copied.
func RenameCC(c mq.Content, name string) mq.Content {
	keys := lookup(ReadHead(c).annotations, annotationCC)
	if keys.IsNull() {
		return c
	}
	return Annotate(c, codec.AppendValue(codec.AppendSymbol(nil, name), keys), annotationCC)
}

// WithCounts is Annotate for the counts of deliveries. It removes a count that is 0.
func WithCounts(c mq.Content, failed, acquired uint32) mq.Content {
	set := make([]byte, 0, 64)
	if failed > 0 {
		set = codec.AppendLong(codec.AppendSymbol(set, DeliveryCountKey), int64(failed))
	}
	if acquired > 0 {
		set = codec.AppendLong(codec.AppendSymbol(set, AcquiredCountKey), int64(acquired))
	}
	return Annotate(c, set, DeliveryCountKey, AcquiredCountKey)
}

// WithStreamOffset is Annotate for the offset of a stream's message.
func WithStreamOffset(c mq.Content, offset uint64) mq.Content {
	return Annotate(c, codec.AppendLong(codec.AppendSymbol(make([]byte, 0, 32), mq.StreamOffsetHeader), int64(offset)))
}

// SetReceivedTime records when the broker received the message. Unless overwrite is set, it keeps a time that the
// publisher has set.
func (m *Message) SetReceivedTime(t time.Time, overwrite bool) {
	m.annotate(annotationReceivedTime, codec.AppendTimestamp(nil, t.UnixMilli()), overwrite)
}

// SetAnnotation sets an annotation, whose value has a type of mq.Table. Unless overwrite is set, it keeps an
// existing value.
func (m *Message) SetAnnotation(key string, value any, overwrite bool) {
	m.annotate(key, appendValue(nil, value), overwrite)
}

func (m *Message) annotate(key string, value []byte, overwrite bool) {
	if overwrite || lookup(m.annotations, key).Code == 0 {
		m.annotations = appendMerged(nil, m.annotations, append(codec.AppendSymbol(nil, key), value...))
	}
}

package amqp10

import (
	"strings"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// ReturnBytesMax bounds the encoded annotations that returns add to one message.
const ReturnBytesMax = 4 << 10

// annotationDeliveryTime is the annotation of a return that sets the time of the next delivery.
const annotationDeliveryTime = "x-opt-delivery-time"

// ReturnAnnotations returns the message annotations of a modified outcome as a new mq.Settlement.Annotations, or
// nil if there are none. It omits the annotations that the broker maintains. An error is an *mq.Error.
func ReturnAnnotations(annotations codec.Value) ([]byte, error) {
	if annotations.IsNull() {
		return nil, nil
	}
	if size := len(entriesOf(annotations)); size > ReturnBytesMax {
		return nil, mq.Errorf(mq.PreconditionFailed, "the annotations of a modified outcome have %d bytes, but at most %d are allowed", size, ReturnBytesMax)
	}
	if annotations.Kind() != codec.Map || codec.Validate(annotations) != nil {
		return nil, mq.Errorf(mq.SyntaxError, "the annotations of a modified outcome must be a well-formed map")
	}
	var b []byte
	for key, v := range annotations.Pairs() {
		switch name := string(key.Data); {
		case !isShortText(key) || !strings.HasPrefix(name, "x-"):
			return nil, mq.Errorf(mq.PreconditionFailed, "the keys of a modified outcome's annotations must be symbols of at most 255 bytes that begin with 'x-'")
		case IsAnnotation(name) && !isMaintained(name):
			b = codec.AppendValue(codec.AppendSymbol(b, name), v)
		}
	}
	if b == nil {
		return nil, nil
	}
	return CompactReturnAnnotations(b), nil
}

// isMaintained reports whether the broker writes an annotation when it delivers or dead-letters a message.
func isMaintained(name string) bool {
	return name == DeliveryCountKey || name == AcquiredCountKey ||
		strings.HasPrefix(name, firstDeathPrefix) || strings.HasPrefix(name, lastDeathPrefix)
}

// CompactReturnAnnotations reduces the concatenated annotations of several returns, the latest first. It keeps
// the first value of each key, and as many annotations as fit in ReturnBytesMax.
func CompactReturnAnnotations(annotations []byte) []byte {
	kept, seen := make([]byte, 0, len(annotations)), map[string]bool{}
	for key, v := range entries(annotations) {
		if seen[string(key.Data)] {
			continue
		}
		seen[string(key.Data)] = true
		next := codec.AppendValue(codec.AppendValue(kept, key), v)
		if len(next) > ReturnBytesMax {
			break
		}
		kept = next
	}
	return kept
}

// DeliveryTime returns the time that the annotations of a return request for the next delivery, in milliseconds
// since 1970, or 0.
func DeliveryTime(annotations []byte) int64 {
	v := lookup(annotations, annotationDeliveryTime)
	if v.Kind() == codec.Timestamp {
		return max(v.Int64(), 0)
	}
	ms, _ := v.Integer()
	return max(ms, 0)
}

package amqp10

import (
	"math"
	"slices"
	"strings"
	"time"

	"warren/mq"
	"warren/mq/fieldtable"
)

const (
	// headerBytesMax bounds the encoded headers. It leaves space in a frame of the default size, 128 KiB, for
	// the other properties and for the headers that a delivery adds.
	headerBytesMax = 124 << 10
	// depthMax is how deep the value of a header may nest. It is below the limit of field tables.
	depthMax = 32
	// A conversion visits at most one value for each byte of the message, plus extraValues.
	extraValues = 256
)

// headerBuilder collects the headers of an AMQP 0-9-1 message, and omits those that exceed the bounds.
type headerBuilder struct {
	table      mq.Table
	bytesLeft  int // the remaining space in the encoded table
	valuesLeft int // how many more values may be visited; not restored when a header is omitted
}

// add converts and adds a header.
func (h *headerBuilder) add(key string, v value) {
	savedBytesLeft := h.bytesLeft
	converted, ok := h.convert(v, 1)
	h.addConverted(key, converted, ok, savedBytesLeft)
}

// addConverted adds a converted header if it is valid and fits. Otherwise it resets bytesLeft to
// savedBytesLeft.
func (h *headerBuilder) addConverted(key string, v any, ok bool, savedBytesLeft int) {
	_, isArray := v.([]any)
	if (key == "CC" || key == "BCC") && !isArray { // a broker would reject the message if it were republished
		ok = false
	}
	if !ok || key == mq.StreamOffsetHeader || len(key) > fieldtable.ShortStringMax || !h.reserve(1+len(key)) {
		h.bytesLeft = savedBytesLeft
		return
	}
	h.table = append(h.table, mq.Field{Key: key, Value: v})
}

// sortedTable returns the headers sorted by key. For duplicate keys, the first that was added is kept.
func (h *headerBuilder) sortedTable() mq.Table {
	slices.SortStableFunc(h.table, func(a, b mq.Field) int { return strings.Compare(a.Key, b.Key) })
	return slices.CompactFunc(h.table, func(a, b mq.Field) bool { return a.Key == b.Key })
}

func (h *headerBuilder) reserve(bytes int) bool {
	h.bytesLeft -= bytes
	return h.bytesLeft >= 0
}

// convert returns v as a value of a field table, and subtracts at least its encoded size from bytesLeft.
func (h *headerBuilder) convert(v value, depth int) (_ any, ok bool) {
	const fixedBytesMax, lengthBytes = 9, 5 // both sizes include the type letter
	if h.valuesLeft--; h.valuesLeft < 0 || depth > depthMax {
		return nil, false
	}
	switch v.kind() {
	case codeBinary, codeString, codeSymbol:
		if !h.reserve(lengthBytes + len(v.data)) {
			return nil, false
		}
		return string(v.data), true
	case codeUUID:
		s := formatUUID(v.data)
		return s, h.reserve(lengthBytes + len(s))
	case codeList, codeArray:
		array := []any{}
		for item := range v.items() {
			converted, ok := h.convert(item, depth+1)
			if !ok {
				return nil, false
			}
			array = append(array, converted)
		}
		return array, h.reserve(lengthBytes)
	case codeMap:
		table := mq.Table{}
		for key, item := range v.pairs() {
			converted, ok := h.convert(item, depth+1)
			if !ok || !isShortText(key) || !h.reserve(1+len(key.data)) {
				return nil, false
			}
			table = append(table, mq.Field{Key: string(key.data), Value: converted})
		}
		return table, h.reserve(lengthBytes)
	}
	converted, ok := convertScalar(v)
	return converted, ok && h.reserve(fixedBytesMax)
}

// convertScalar converts a value of a fixed size. Decimals have no counterpart.
func convertScalar(v value) (_ any, ok bool) {
	switch v.kind() {
	case codeNull:
		return nil, true
	case codeBoolean:
		return v.isTrue(), true
	case codeUbyte:
		return uint8(v.toUint64()), true
	case codeUshort:
		return uint16(v.toUint64()), true
	case codeUint:
		return uint32(v.toUint64()), true
	case codeUlong: // clients do not support unsigned 64-bit values
		return int64(v.toUint64()), true
	case codeByte:
		return int8(v.toInt64()), true
	case codeShort:
		return int16(v.toInt64()), true
	case codeInt:
		return int32(v.toInt64()), true
	case codeLong:
		return v.toInt64(), true
	case codeFloat:
		return math.Float32frombits(uint32(v.toUint64())), true
	case codeDouble:
		return math.Float64frombits(v.toUint64()), true
	case codeChar:
		return string(rune(v.toUint64())), true
	case codeTimestamp:
		return truncateToSeconds(v), true
	}
	return nil, false
}

func truncateToSeconds(timestamp value) time.Time {
	return time.Unix(timestamp.toInt64()/1000, 0).UTC()
}

func isShortText(v value) bool { return v.isText() && len(v.data) <= fieldtable.ShortStringMax }

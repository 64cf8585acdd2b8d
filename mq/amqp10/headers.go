package amqp10

import (
	"math"
	"slices"
	"strings"
	"time"

	"warren/mq"
	"warren/mq/amqp10/codec"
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
func (h *headerBuilder) add(key string, v codec.Value) {
	savedBytesLeft := h.bytesLeft
	converted, ok := h.convert(v, 1)
	h.addConverted(key, converted, ok, savedBytesLeft)
}

// addConverted adds a converted header if it is valid and fits. Otherwise it resets bytesLeft to
// savedBytesLeft.
func (h *headerBuilder) addConverted(key string, v any, ok bool, savedBytesLeft int) {
	_, isArray := v.([]any)
	if key == "CC" && !isArray { // a broker would reject the message if it were republished
		ok = false
	}
	if !ok || len(key) > fieldtable.ShortStringMax || !h.reserve(1+len(key)) {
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
func (h *headerBuilder) convert(v codec.Value, depth int) (_ any, ok bool) {
	const fixedBytesMax, lengthBytes = 9, 5 // both sizes include the type letter
	if h.valuesLeft--; h.valuesLeft < 0 || depth > depthMax {
		return nil, false
	}
	switch v.Kind() {
	case codec.Binary, codec.String, codec.Symbol:
		if !h.reserve(lengthBytes + len(v.Data)) {
			return nil, false
		}
		return string(v.Data), true
	case codec.UUID:
		s := formatUUID(v.Data)
		return s, h.reserve(lengthBytes + len(s))
	case codec.List, codec.Array:
		array := []any{}
		for item := range v.Items() {
			converted, ok := h.convert(item, depth+1)
			if !ok {
				return nil, false
			}
			array = append(array, converted)
		}
		return array, h.reserve(lengthBytes)
	case codec.Map:
		table := mq.Table{}
		for key, item := range v.Pairs() {
			converted, ok := h.convert(item, depth+1)
			if !ok || !isShortText(key) || !h.reserve(1+len(key.Data)) {
				return nil, false
			}
			table = append(table, mq.Field{Key: string(key.Data), Value: converted})
		}
		return table, h.reserve(lengthBytes)
	}
	converted, ok := convertScalar(v)
	return converted, ok && h.reserve(fixedBytesMax)
}

// convertScalar converts a value of a fixed size. Decimals have no counterpart.
func convertScalar(v codec.Value) (_ any, ok bool) {
	switch v.Kind() {
	case codec.Null:
		return nil, true
	case codec.Boolean:
		return v.IsTrue(), true
	case codec.Ubyte:
		return uint8(v.Uint64()), true
	case codec.Ushort:
		return uint16(v.Uint64()), true
	case codec.Uint:
		return uint32(v.Uint64()), true
	case codec.Ulong: // clients do not support unsigned 64-bit values
		return int64(v.Uint64()), true
	case codec.Byte:
		return int8(v.Int64()), true
	case codec.Short:
		return int16(v.Int64()), true
	case codec.Int:
		return int32(v.Int64()), true
	case codec.Long:
		return v.Int64(), true
	case codec.Float:
		return math.Float32frombits(uint32(v.Uint64())), true
	case codec.Double:
		return math.Float64frombits(v.Uint64()), true
	case codec.Char:
		return string(rune(v.Uint64())), true
	case codec.Timestamp:
		return truncateToSeconds(v), true
	}
	return nil, false
}

func truncateToSeconds(timestamp codec.Value) time.Time {
	return time.Unix(timestamp.Int64()/1000, 0).UTC()
}

func isShortText(v codec.Value) bool { return v.IsText() && len(v.Data) <= fieldtable.ShortStringMax }

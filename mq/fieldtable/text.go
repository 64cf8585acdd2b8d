package fieldtable

import (
	"encoding/binary"
	"math"
	"strconv"
)

// Text returns the first value with the given key in an encoded table, which starts with its length prefix.
// Clients choose different types for the same value, so numbers and booleans are formatted: 42 of any width,
// 42.0 and "42" have the same text. Strings and byte arrays are returned as they are, and other values in their
// encoding. The result is empty for an absent or void value. It is a slice of table or of *scratch.
func Text(table []byte, key string, scratch *[]byte) []byte {
	if len(table) <= 4 {
		return nil
	}
	d := decoder{b: table[4:]}
	for end := len(d.b); d.pos < end; {
		keyStart := d.skipKey(end)
		name := d.b[keyStart:d.pos]
		if letter, start, ok := d.skipValue(end); ok && string(name) == key {
			return valueText(letter, d.b[start:d.pos], scratch)
		}
	}
	return nil
}

func valueText(letter byte, b []byte, scratch *[]byte) []byte {
	text := (*scratch)[:0]
	switch letter {
	case 't':
		text = strconv.AppendBool(text, b[0] != 0)
	case 'b', 's', 'I', 'l', 'L', 'T':
		text = strconv.AppendInt(text, extend(int64(int8(b[0])), b[1:]), 10)
	case 'B', 'u', 'i':
		text = strconv.AppendInt(text, extend(0, b), 10)
	case 'f':
		text = strconv.AppendFloat(text, float64(math.Float32frombits(binary.BigEndian.Uint32(b))), 'f', -1, 32)
	case 'd':
		text = strconv.AppendFloat(text, math.Float64frombits(binary.BigEndian.Uint64(b)), 'f', -1, 64)
	default:
		return b
	}
	*scratch = text
	return text
}

// extend appends big-endian bytes to n.
func extend(n int64, b []byte) int64 {
	for _, x := range b {
		n = n<<8 | int64(x)
	}
	return n
}

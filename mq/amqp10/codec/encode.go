package codec

import (
	"encoding/binary"
	"math"
)

// The encoder chooses the same encodings as RabbitMQ, because some clients decode no others.

// AppendBytes appends a binary, a string or a symbol.
func AppendBytes[T string | []byte](dst []byte, code byte, b T) []byte {
	if len(b) <= math.MaxUint8 {
		return append(append(dst, code, byte(len(b))), b...)
	}
	return append(binary.BigEndian.AppendUint32(append(dst, code|Wide), uint32(len(b))), b...)
}

// AppendUint appends a uint.
func AppendUint(dst []byte, n uint32) []byte {
	switch {
	case n == 0:
		return append(dst, Uint0)
	case n <= math.MaxUint8:
		return append(dst, SmallUint, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(dst, Uint), n)
}

// AppendUlong appends a ulong.
func AppendUlong(dst []byte, n uint64) []byte {
	switch {
	case n == 0:
		return append(dst, Ulong0)
	case n <= math.MaxUint8:
		return append(dst, SmallUlong, byte(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, Ulong), n)
}

// AppendUshort appends a ushort.
func AppendUshort(dst []byte, n uint16) []byte {
	return binary.BigEndian.AppendUint16(append(dst, Ushort), n)
}

// AppendInt appends an int.
func AppendInt(dst []byte, n int32) []byte {
	if n == int32(int8(n)) {
		return append(dst, SmallInt, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(dst, Int), uint32(n))
}

// AppendLong appends a long.
func AppendLong(dst []byte, n int64) []byte {
	if n == int64(int8(n)) {
		return append(dst, SmallLong, byte(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, Long), uint64(n))
}

// AppendBool appends a boolean.
func AppendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, True)
	}
	return append(dst, False)
}

// AppendTimestamp appends a timestamp, given in milliseconds since the Unix epoch.
func AppendTimestamp(dst []byte, ms int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, Timestamp), uint64(ms))
}

// AppendString appends a string.
func AppendString(dst []byte, s string) []byte { return AppendBytes(dst, String, s) }

// AppendSymbol appends a symbol.
func AppendSymbol(dst []byte, s string) []byte { return AppendBytes(dst, Symbol, s) }

// AppendArray appends an array of strings or symbols.
func AppendArray(dst []byte, code byte, items ...string) []byte {
	for _, s := range items {
		if len(s) > math.MaxUint8 {
			code |= Wide
		}
	}
	dst, start := Begin(dst, Array)
	dst = append(dst, code)
	for _, s := range items {
		dst = append(appendLength(dst, code, len(s)), s...)
	}
	return Finish(dst, start, len(items))
}

// AppendDescriptor appends a numeric descriptor. The caller appends the value that it describes.
func AppendDescriptor(dst []byte, code uint64) []byte {
	return AppendUlong(append(dst, Described), code)
}

// AppendValue appends a decoded value as it was encoded, with its descriptors. An absent value becomes null.
func AppendValue(dst []byte, v Value) []byte {
	if v.Code == 0 {
		return append(dst, Null)
	}
	dst = append(append(dst, v.descriptors...), v.Code)
	if v.Code >= Binary {
		dst = appendLength(dst, v.Code, len(v.Data))
	}
	return append(dst, v.Data...)
}

func appendLength(dst []byte, code byte, n int) []byte {
	if code&Wide == 0 {
		return append(dst, byte(n))
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

// compoundHeadBytes is the size of the code, size and count of a wide list, map or array.
const compoundHeadBytes = 9

// Begin starts a list, a map or an array. The caller appends the items, and passes start to
// Finish.
func Begin(dst []byte, code byte) (_ []byte, start int) {
	return append(dst, code|Wide, 0, 0, 0, 0, 0, 0, 0, 0), len(dst)
}

// Finish completes the compound at start, in its shortest encoding.
func Finish(dst []byte, start, count int) []byte {
	code, items := dst[start]&^Wide, dst[start+compoundHeadBytes:]
	switch {
	case code == List && count == 0:
		return append(dst[:start], List0)
	case len(items) < math.MaxUint8:
		return append(append(dst[:start], code, byte(len(items)+1), byte(count)), items...)
	}
	return FinishWide(dst, start, count)
}

// FinishWide completes the compound at start with a size and count of four bytes.
func FinishWide(dst []byte, start, count int) []byte {
	binary.BigEndian.PutUint32(dst[start+1:], uint32(len(dst)-start-5))
	binary.BigEndian.PutUint32(dst[start+5:], uint32(count))
	return dst
}

// ValueOf returns the first value of b, which the caller has encoded. It is the zero Value if b is empty.
func ValueOf(b []byte) Value {
	v, _, _ := Split(b)
	return v
}

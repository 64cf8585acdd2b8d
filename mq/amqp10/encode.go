package amqp10

import (
	"encoding/binary"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"warren/mq"
)

// textBytesMax is the longest header value that becomes a string. A longer one is binary, as on RabbitMQ.
const textBytesMax = 4096

// The encoder chooses the same encodings as RabbitMQ, because some clients decode no others.

// appendBytes appends a binary, a string or a symbol.
func appendBytes[T string | []byte](dst []byte, code byte, b T) []byte {
	if len(b) <= math.MaxUint8 {
		return append(append(dst, code, byte(len(b))), b...)
	}
	return append(binary.BigEndian.AppendUint32(append(dst, code|wideBit), uint32(len(b))), b...)
}

func appendUint(dst []byte, n uint32) []byte {
	switch {
	case n == 0:
		return append(dst, codeUint0)
	case n <= math.MaxUint8:
		return append(dst, codeSmallUint, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(dst, codeUint), n)
}

func appendUlong(dst []byte, n uint64) []byte {
	switch {
	case n == 0:
		return append(dst, codeUlong0)
	case n <= math.MaxUint8:
		return append(dst, codeSmallUlong, byte(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, codeUlong), n)
}

func appendTimestamp(dst []byte, t time.Time) []byte {
	return binary.BigEndian.AppendUint64(append(dst, codeTimestamp), uint64(t.Unix()*1000))
}

// appendValue appends a value of a field table. A decimal has no counterpart, and becomes null.
func appendValue(dst []byte, v any) []byte {
	be := binary.BigEndian
	switch v := v.(type) {
	case bool:
		if v {
			return append(dst, codeBoolean, 1)
		}
		return append(dst, codeBoolean, 0)
	case int8:
		return append(dst, codeByte, byte(v))
	case uint8:
		return append(dst, codeUbyte, v)
	case int16:
		return be.AppendUint16(append(dst, codeShort), uint16(v))
	case uint16:
		return be.AppendUint16(append(dst, codeUshort), v)
	case int32:
		if v == int32(int8(v)) {
			return append(dst, codeSmallInt, byte(v))
		}
		return be.AppendUint32(append(dst, codeInt), uint32(v))
	case uint32:
		return appendUint(dst, v)
	case int64:
		if v == int64(int8(v)) {
			return append(dst, codeSmallLong, byte(v))
		}
		return be.AppendUint64(append(dst, codeLong), uint64(v))
	case float32:
		return be.AppendUint32(append(dst, codeFloat), math.Float32bits(v))
	case float64:
		return be.AppendUint64(append(dst, codeDouble), math.Float64bits(v))
	case time.Time:
		return appendTimestamp(dst, v)
	case string:
		if len(v) <= textBytesMax && isPlainText(v) {
			return appendBytes(dst, codeString, v)
		}
		return appendBytes(dst, codeBinary, v)
	case []byte:
		return appendBytes(dst, codeBinary, v)
	case []any:
		dst, start := beginCompound(dst, codeList)
		for _, item := range v {
			dst = appendValue(dst, item)
		}
		return finishCompound(dst, start, len(v))
	case mq.Table:
		dst, start := beginCompound(dst, codeMap)
		for _, f := range v {
			dst = appendValue(appendBytes(dst, codeSymbol, f.Key), f.Value)
		}
		return finishCompound(dst, start, 2*len(v))
	}
	return append(dst, codeNull)
}

func isPlainText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

// compoundHeadBytes is the size of the code, size and count of a wide list, map or array.
const compoundHeadBytes = 9

// beginCompound starts a list, a map or an array. The caller appends the items, and passes start to
// finishCompound.
func beginCompound(dst []byte, code byte) (_ []byte, start int) {
	return append(dst, code|wideBit, 0, 0, 0, 0, 0, 0, 0, 0), len(dst)
}

// finishCompound completes the compound at start, in its shortest encoding.
func finishCompound(dst []byte, start, count int) []byte {
	code, items := dst[start]&^wideBit, dst[start+compoundHeadBytes:]
	switch {
	case code == codeList && count == 0:
		return append(dst[:start], codeList0)
	case len(items) < math.MaxUint8:
		return append(append(dst[:start], code, byte(len(items)+1), byte(count)), items...)
	}
	return finishWide(dst, start, count)
}

// finishWide completes the compound at start with a size and count of four bytes.
func finishWide(dst []byte, start, count int) []byte {
	binary.BigEndian.PutUint32(dst[start+1:], uint32(len(dst)-start-5))
	binary.BigEndian.PutUint32(dst[start+5:], uint32(count))
	return dst
}

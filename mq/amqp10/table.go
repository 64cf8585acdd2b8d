package amqp10

import (
	"encoding/binary"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// textBytesMax is the longest header value that becomes a string. A longer one is binary, as on RabbitMQ.
const textBytesMax = 4096

func appendTimestamp(dst []byte, t time.Time) []byte {
	return codec.AppendTimestamp(dst, t.Unix()*1000)
}

// appendValue appends a value of a field table. A decimal has no counterpart, and becomes null.
func appendValue(dst []byte, v any) []byte {
	be := binary.BigEndian
	switch v := v.(type) {
	case bool:
		if v {
			return append(dst, codec.Boolean, 1)
		}
		return append(dst, codec.Boolean, 0)
	case int8:
		return append(dst, codec.Byte, byte(v))
	case uint8:
		return append(dst, codec.Ubyte, v)
	case int16:
		return be.AppendUint16(append(dst, codec.Short), uint16(v))
	case uint16:
		return be.AppendUint16(append(dst, codec.Ushort), v)
	case int32:
		return codec.AppendInt(dst, v)
	case uint32:
		return codec.AppendUint(dst, v)
	case int64:
		return codec.AppendLong(dst, v)
	case float32:
		return be.AppendUint32(append(dst, codec.Float), math.Float32bits(v))
	case float64:
		return be.AppendUint64(append(dst, codec.Double), math.Float64bits(v))
	case time.Time:
		return appendTimestamp(dst, v)
	case string:
		if len(v) <= textBytesMax && isPlainText(v) {
			return codec.AppendBytes(dst, codec.String, v)
		}
		return codec.AppendBytes(dst, codec.Binary, v)
	case []byte:
		return codec.AppendBytes(dst, codec.Binary, v)
	case []any:
		dst, start := codec.Begin(dst, codec.List)
		for _, item := range v {
			dst = appendValue(dst, item)
		}
		return codec.Finish(dst, start, len(v))
	case mq.Table:
		dst, start := codec.Begin(dst, codec.Map)
		for _, f := range v {
			dst = appendValue(codec.AppendBytes(dst, codec.Symbol, f.Key), f.Value)
		}
		return codec.Finish(dst, start, 2*len(v))
	}
	return append(dst, codec.Null)
}

func isPlainText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

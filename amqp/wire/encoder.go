package wire

import (
	"encoding/binary"

	"warren/mq/fieldtable"
)

func appendShortstr(dst []byte, s string) []byte { return fieldtable.AppendShortString(dst, s) }

// appendShortBytes is like appendShortstr for a name from a frame or an mq.Content, which cannot exceed the
// maximum length.
func appendShortBytes(dst, s []byte) []byte {
	s = s[:min(len(s), fieldtable.ShortStringMax)]
	dst = append(dst, byte(len(s)))
	return append(dst, s...)
}

func appendLongstr(dst []byte, s string) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(s)))
	return append(dst, s...)
}

// appendBits appends one octet of flags, the first in the lowest bit.
func appendBits(dst []byte, flags ...bool) []byte {
	var b byte
	for i, f := range flags {
		if f {
			b |= 1 << i
		}
	}
	return append(dst, b)
}

func appendShort(dst []byte, v uint16) []byte    { return binary.BigEndian.AppendUint16(dst, v) }
func appendLong(dst []byte, v uint32) []byte     { return binary.BigEndian.AppendUint32(dst, v) }
func appendLonglong(dst []byte, v uint64) []byte { return binary.BigEndian.AppendUint64(dst, v) }

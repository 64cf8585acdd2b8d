package amqp10

import (
	"encoding/binary"
	"iter"
)

// The format codes (§1.6). The high four bits of a code give the size of its value.
const (
	codeDescribed  = 0x00
	codeNull       = 0x40
	codeTrue       = 0x41
	codeFalse      = 0x42
	codeUint0      = 0x43
	codeUlong0     = 0x44
	codeList0      = 0x45
	codeUbyte      = 0x50
	codeByte       = 0x51
	codeSmallUint  = 0x52
	codeSmallUlong = 0x53
	codeSmallInt   = 0x54
	codeSmallLong  = 0x55
	codeBoolean    = 0x56
	codeUshort     = 0x60
	codeShort      = 0x61
	codeUint       = 0x70
	codeInt        = 0x71
	codeFloat      = 0x72
	codeChar       = 0x73
	codeUlong      = 0x80
	codeLong       = 0x81
	codeDouble     = 0x82
	codeTimestamp  = 0x83
	codeUUID       = 0x98
	codeBinary     = 0xa0
	codeString     = 0xa1
	codeSymbol     = 0xa3
	codeList       = 0xc0
	codeMap        = 0xc1
	codeArray      = 0xe0

	// wideBit selects a four-byte size and count, for codeBinary and higher codes.
	wideBit = 0x10
)

// value is an encoded value whose bounds are checked. It aliases the message.
type value struct {
	code byte
	data []byte // without the size
}

// splitValue splits the first value off b, and discards its descriptors.
func splitValue(b []byte) (v value, rest []byte, ok bool) {
	code, b, ok := splitConstructor(b)
	if !ok {
		return value{}, nil, false
	}
	return splitData(code, b)
}

// splitConstructor splits off a format code and the descriptors before it.
func splitConstructor(b []byte) (code byte, rest []byte, ok bool) {
	for len(b) > 1 && b[0] == codeDescribed {
		if _, b, ok = splitData(b[1], b[2:]); !ok {
			return 0, nil, false
		}
	}
	if len(b) == 0 {
		return 0, nil, false
	}
	return b[0], b[1:], true
}

// splitData splits off the value that follows a format code.
func splitData(code byte, b []byte) (v value, rest []byte, ok bool) {
	var size uint64
	switch {
	case code < codeNull:
		return value{}, nil, false
	case code < codeBinary:
		size = 1 << (code>>4 - 4) >> 1 // 0, 1, 2, 4, 8 or 16
	default:
		if size, b, ok = splitLength(code, b); !ok {
			return value{}, nil, false
		}
	}
	if size > uint64(len(b)) {
		return value{}, nil, false
	}
	return value{code, b[:size]}, b[size:], true
}

// splitLength splits off a size or a count.
func splitLength(code byte, b []byte) (n uint64, rest []byte, ok bool) {
	switch {
	case code&wideBit == 0 && len(b) >= 1:
		return uint64(b[0]), b[1:], true
	case code&wideBit != 0 && len(b) >= 4:
		return uint64(binary.BigEndian.Uint32(b)), b[4:], true
	}
	return 0, nil, false
}

// kind returns one code for all encodings of the value's type. It is 0 for the zero value.
func (v value) kind() byte {
	switch v.code {
	case codeTrue, codeFalse:
		return codeBoolean
	case codeUint0, codeSmallUint:
		return codeUint
	case codeUlong0, codeSmallUlong:
		return codeUlong
	case codeSmallInt:
		return codeInt
	case codeSmallLong:
		return codeLong
	case codeList0:
		return codeList
	}
	if v.code >= codeBinary {
		return v.code &^ wideBit
	}
	return v.code
}

func (v value) isText() bool { return v.kind() == codeString || v.kind() == codeSymbol }

func (v value) isTrue() bool { return v.code == codeTrue || v.code == codeBoolean && v.data[0] != 0 }

// toUint64 decodes the value as an unsigned big-endian integer.
func (v value) toUint64() (n uint64) {
	for _, b := range v.data {
		n = n<<8 | uint64(b)
	}
	return n
}

// toInt64 decodes the value as a signed integer or a timestamp.
func (v value) toInt64() int64 {
	unusedBits := 64 - 8*len(v.data)
	return int64(v.toUint64()) << unusedBits >> unusedBits
}

// items yields the items of a list or an array, or the alternating keys and values of a map, up to the first
// malformed one. Like RabbitMQ, it ignores the count of a list or a map.
//
// An array of a zero-width type can declare billions of items in a few bytes, so the caller must limit the
// iteration.
func (v value) items() iter.Seq[value] {
	return func(yield func(value) bool) {
		count, b, ok := splitLength(v.code, v.data)
		var item value
		if v.kind() != codeArray {
			for ok {
				item, b, ok = splitValue(b)
				ok = ok && yield(item)
			}
			return
		}
		code, b, ok := splitConstructor(b)
		for ; ok && count > 0; count-- {
			item, b, ok = splitData(code, b)
			ok = ok && yield(item)
		}
	}
}

// pairs yields the entries of a map. It yields nothing for another type.
func (v value) pairs() iter.Seq2[value, value] {
	return func(yield func(key, item value) bool) {
		if v.kind() != codeMap {
			return
		}
		var key value
		for item := range v.items() {
			if key.code == 0 {
				key = item
				continue
			}
			if !yield(key, item) {
				return
			}
			key = value{}
		}
	}
}

// readFields fills dst with the first items of a list. It does nothing for another type.
func (v value) readFields(dst []value) {
	if v.kind() != codeList {
		return
	}
	for item := range v.items() {
		if len(dst) == 0 {
			return
		}
		dst[0], dst = item, dst[1:]
	}
}

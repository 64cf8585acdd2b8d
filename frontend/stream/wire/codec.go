package wire

import (
	"encoding/binary"
	"math"
)

// codec encodes or decodes fields, so that one method of each command describes both directions.
type codec struct {
	b        []byte // the output, or the remaining input
	version  uint16
	decoding bool
	failed   bool // the input is malformed
}

// take consumes n bytes of input. If there are fewer, it fails and returns nil.
func (c *codec) take(n int) []byte {
	if n < 0 || n > len(c.b) {
		c.fail()
		return nil
	}
	b := c.b[:n:n]
	c.b = c.b[n:]
	return b
}

func (c *codec) fail() { c.b, c.failed = nil, true }

func (c *codec) u8(v *uint8) {
	if !c.decoding {
		c.b = append(c.b, *v)
	} else if b := c.take(1); b != nil {
		*v = b[0]
	}
}

func u16[T ~uint16 | ~int16](c *codec, v *T) {
	if !c.decoding {
		c.b = binary.BigEndian.AppendUint16(c.b, uint16(*v))
	} else if b := c.take(2); b != nil {
		*v = T(binary.BigEndian.Uint16(b))
	}
}

func u32[T ~uint32 | ~int32](c *codec, v *T) {
	if !c.decoding {
		c.b = binary.BigEndian.AppendUint32(c.b, uint32(*v))
	} else if b := c.take(4); b != nil {
		*v = T(binary.BigEndian.Uint32(b))
	}
}

func u64[T ~uint64 | ~int64](c *codec, v *T) {
	if !c.decoding {
		c.b = binary.BigEndian.AppendUint64(c.b, uint64(*v))
	} else if b := c.take(8); b != nil {
		*v = T(binary.BigEndian.Uint64(b))
	}
}

func (c *codec) flag(v *bool) {
	var b uint8
	if *v {
		b = 1
	}
	if c.u8(&b); c.decoding {
		*v = b != 0
	}
}

// nullLength is the length of an absent string or of absent bytes.
const nullLength = -1

// shortBytes encodes or decodes a string as a byte slice, without copying the input. nil represents null.
func (c *codec) shortBytes(v *[]byte) {
	n := int16(min(len(*v), math.MaxInt16))
	if *v == nil {
		n = nullLength
	}
	u16(c, &n)
	c.rawBytes(v, int(n))
}

func (c *codec) bytes(v *[]byte) {
	n := int32(len(*v))
	u32(c, &n)
	c.rawBytes(v, int(n))
}

func (c *codec) rawBytes(v *[]byte, n int) {
	switch {
	case !c.decoding:
		c.b = append(c.b, (*v)[:max(n, 0)]...)
	case n == nullLength:
		*v = nil
	default:
		*v = c.take(n)
	}
}

// text encodes or decodes a string. A null string is decoded as "".
func text(c *codec, v *string) {
	n := int16(min(len(*v), math.MaxInt16))
	if u16(c, &n); !c.decoding {
		c.b = append(c.b, (*v)[:n]...)
	} else if n != nullLength {
		*v = string(c.take(int(n)))
	}
}

// array encodes or decodes an array. When decoding, it grows the slice one element at a time, so a false
// length cannot cause a large allocation.
func array[S ~[]T, T any](c *codec, v *S, element func(*codec, *T)) {
	n := uint32(len(*v))
	if u32(c, &n); c.decoding {
		*v = (*v)[:0]
	}
	for i := uint32(0); i < n && !c.failed; i++ {
		if c.decoding {
			var zero T
			*v = append(*v, zero)
		}
		element(c, &(*v)[i])
	}
}

// atEndOfInput reports whether the input ends before an optional field.
func (c *codec) atEndOfInput() bool { return c.decoding && len(c.b) == 0 }

package codec

import (
	"encoding/binary"
	"iter"
	"math"
)

// The format codes (§1.6). The high four bits of a code give the size of its value.
const (
	Described  = 0x00
	Null       = 0x40
	True       = 0x41
	False      = 0x42
	Uint0      = 0x43
	Ulong0     = 0x44
	List0      = 0x45
	Ubyte      = 0x50
	Byte       = 0x51
	SmallUint  = 0x52
	SmallUlong = 0x53
	SmallInt   = 0x54
	SmallLong  = 0x55
	Boolean    = 0x56
	Ushort     = 0x60
	Short      = 0x61
	Uint       = 0x70
	Int        = 0x71
	Float      = 0x72
	Char       = 0x73
	Decimal32  = 0x74
	Ulong      = 0x80
	Long       = 0x81
	Double     = 0x82
	Timestamp  = 0x83
	Decimal64  = 0x84
	Decimal128 = 0x94
	UUID       = 0x98
	Binary     = 0xa0
	String     = 0xa1
	Symbol     = 0xa3
	List       = 0xc0
	Map        = 0xc1
	Array      = 0xe0

	// Wide selects a four-byte size and count, for Binary and higher codes.
	Wide = 0x10
)

// Value is an encoded value whose bounds are checked. It aliases the input. The zero Value is an absent value.
type Value struct {
	Code byte
	Data []byte // without the size

	descriptors []byte // the part of the constructor before Code
}

// Split splits the first value off b. It checks the value's size, but not its items; see Validate.
func Split(b []byte) (v Value, rest []byte, ok bool) {
	code, descriptors, b, ok := splitConstructor(b)
	if !ok {
		return Value{}, nil, false
	}
	if v, rest, ok = splitData(code, b); ok {
		v.descriptors = descriptors
	}
	return v, rest, ok
}

// ParsePrefix parses the start of a value whose data may not have arrived. It returns the value without its Data, and
// the size of that data. It returns false unless b begins with a complete constructor and size.
func ParsePrefix(b []byte) (v Value, dataBytes uint64, ok bool) {
	v.Code, v.descriptors, b, ok = splitConstructor(b)
	if !ok || v.Code < Null {
		return Value{}, 0, false
	}
	if v.Code < Binary {
		return v, fixedBytes(v.Code), true
	}
	dataBytes, _, ok = splitLength(v.Code, b)
	return v, dataBytes, ok
}

// fixedBytes returns the size of a value whose code is below Binary: 0, 1, 2, 4, 8 or 16.
func fixedBytes(code byte) uint64 { return 1 << (code>>4 - 4) >> 1 }

// splitConstructor splits off a format code and the descriptors before it.
func splitConstructor(b []byte) (code byte, descriptors, rest []byte, ok bool) {
	for rest = b; len(rest) > 1 && rest[0] == Described; {
		if _, rest, ok = splitData(rest[1], rest[2:]); !ok {
			return 0, nil, nil, false
		}
	}
	if len(rest) == 0 {
		return 0, nil, nil, false
	}
	return rest[0], b[:len(b)-len(rest)], rest[1:], true
}

// splitData splits off the value that follows a format code.
func splitData(code byte, b []byte) (v Value, rest []byte, ok bool) {
	var size uint64
	switch {
	case code < Null:
		return Value{}, nil, false
	case code < Binary:
		size = fixedBytes(code)
	default:
		if size, b, ok = splitLength(code, b); !ok {
			return Value{}, nil, false
		}
	}
	if size > uint64(len(b)) {
		return Value{}, nil, false
	}
	return Value{Code: code, Data: b[:size]}, b[size:], true
}

// splitLength splits off a size or a count.
func splitLength(code byte, b []byte) (n uint64, rest []byte, ok bool) {
	switch {
	case code&Wide == 0 && len(b) >= 1:
		return uint64(b[0]), b[1:], true
	case code&Wide != 0 && len(b) >= 4:
		return uint64(binary.BigEndian.Uint32(b)), b[4:], true
	}
	return 0, nil, false
}

// Kind returns one code for all encodings of the value's type. It is 0 for the zero value.
func (v Value) Kind() byte {
	switch v.Code {
	case True, False:
		return Boolean
	case Uint0, SmallUint:
		return Uint
	case Ulong0, SmallUlong:
		return Ulong
	case SmallInt:
		return Int
	case SmallLong:
		return Long
	case List0:
		return List
	}
	if v.Code >= Binary {
		return v.Code &^ Wide
	}
	return v.Code
}

// Descriptor returns the outermost descriptor of a described value, and otherwise the zero Value.
func (v Value) Descriptor() Value {
	if len(v.descriptors) == 0 {
		return Value{}
	}
	descriptor, _, _ := splitData(v.descriptors[1], v.descriptors[2:])
	return descriptor
}

// WithoutDescriptor returns the value that the outermost descriptor describes, which may have a descriptor too.
func (v Value) WithoutDescriptor() Value {
	if len(v.descriptors) > 0 {
		_, v.descriptors, _ = splitData(v.descriptors[1], v.descriptors[2:])
	}
	return v
}

// HasDescriptor reports whether the outermost descriptor is the given code or its symbolic name.
func (v Value) HasDescriptor(code uint64, name string) bool {
	d := v.Descriptor()
	return d.Kind() == Ulong && d.Uint64() == code || d.Kind() == Symbol && string(d.Data) == name
}

// IsNull reports whether the value is null or absent.
func (v Value) IsNull() bool { return v.Code == Null || v.Code == 0 }

// IsText reports whether the value is a string or a symbol.
func (v Value) IsText() bool { return v.Kind() == String || v.Kind() == Symbol }

// EqualsText reports whether the value is the string or symbol s.
func (v Value) EqualsText(s string) bool { return v.IsText() && string(v.Data) == s }

// IsTrue reports whether the value is the boolean true.
func (v Value) IsTrue() bool { return v.Code == True || v.Code == Boolean && v.Data[0] != 0 }

// Uint64 decodes the value as an unsigned big-endian integer.
func (v Value) Uint64() (n uint64) {
	for _, b := range v.Data {
		n = n<<8 | uint64(b)
	}
	return n
}

// Int64 decodes the value as a signed integer or a timestamp.
func (v Value) Int64() int64 {
	unusedBits := 64 - 8*len(v.Data)
	return int64(v.Uint64()) << unusedBits >> unusedBits
}

// Integer returns the value of any integer type. It returns false for other types, and for a ulong that
// overflows.
func (v Value) Integer() (n int64, ok bool) {
	switch v.Kind() {
	case Ubyte, Ushort, Uint, Ulong:
		n = int64(v.Uint64())
		return n, n >= 0
	case Byte, Short, Int, Long:
		return v.Int64(), true
	}
	return 0, false
}

// Float64 decodes a float or a double.
func (v Value) Float64() float64 {
	if v.Code == Float {
		return float64(math.Float32frombits(uint32(v.Uint64())))
	}
	return math.Float64frombits(v.Uint64())
}

// Items yields the items of a list or an array, or the alternating keys and values of a map, up to the first
// malformed one. Like RabbitMQ, it ignores the count of a list or a map.
//
// An array of a zero-width type can declare billions of items in a few bytes, so the caller must limit the
// iteration, or Validate the value first.
func (v Value) Items() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		if v.Code < List {
			return
		}
		count, b, ok := splitLength(v.Code, v.Data)
		var item Value
		if v.Kind() != Array {
			for ok {
				item, b, ok = Split(b)
				ok = ok && yield(item)
			}
			return
		}
		code, descriptors, b, ok := splitConstructor(b)
		for ; ok && count > 0; count-- {
			item, b, ok = splitData(code, b)
			item.descriptors = descriptors
			ok = ok && yield(item)
		}
	}
}

// Pairs yields the entries of a map. It yields nothing for another type.
func (v Value) Pairs() iter.Seq2[Value, Value] {
	return func(yield func(key, item Value) bool) {
		if v.Kind() != Map {
			return
		}
		var key Value
		for item := range v.Items() {
			if key.Code == 0 {
				key = item
				continue
			}
			if !yield(key, item) {
				return
			}
			key = Value{}
		}
	}
}

// Lookup returns the value of a map under a string or symbol key, or the zero Value.
func (v Value) Lookup(key string) Value {
	for k, item := range v.Pairs() {
		if k.EqualsText(key) {
			return item
		}
	}
	return Value{}
}

// HasSymbol reports whether a field with multiple values (§1.4), which is one symbol or an array of symbols,
// contains s.
func (v Value) HasSymbol(s string) bool {
	if v.Kind() != Array {
		return v.EqualsText(s)
	}
	for item := range v.Items() {
		if !item.IsText() {
			break
		}
		if string(item.Data) == s {
			return true
		}
	}
	return false
}

// ReadFields fills dst with the first items of a list. It does nothing for another type.
func (v Value) ReadFields(dst []Value) {
	if v.Kind() != List {
		return
	}
	for item := range v.Items() {
		if len(dst) == 0 {
			return
		}
		dst[0], dst = item, dst[1:]
	}
}

package codec

import "errors"

// DepthMax is how deep Validate lets compound values nest.
const DepthMax = 64

// The errors of Validate.
var (
	ErrMalformed = errors.New("a value is malformed: its size or count does not match its content")
	ErrUnknown   = errors.New("a value has an unknown format code")
	ErrTooDeep   = errors.New("lists, maps or arrays are nested more than 64 levels deep")
	ErrTooMany   = errors.New("arrays declare too many items of zero width")
)

// zeroWidthItemsMax bounds the array items in one value that occupy no bytes.
const zeroWidthItemsMax = 4096

// Validate checks that v and all values in it are well formed. Visiting all items of a valid value takes time
// that is linear in its size. Validate does not check the encoding of text.
func Validate(v Value) error {
	zeroWidthLeft := uint64(zeroWidthItemsMax)
	return validate(v, DepthMax, &zeroWidthLeft)
}

func validate(v Value, depthLeft int, zeroWidthLeft *uint64) error {
	switch {
	case !isKnown(v.Code):
		return ErrUnknown
	case v.Code < List:
		return nil
	case depthLeft == 0:
		return ErrTooDeep
	}
	count, b, ok := splitLength(v.Code, v.Data)
	isArray := v.Kind() == Array
	var code byte
	if ok && isArray && (count > 0 || len(b) > 0) { // some clients omit the constructor of an empty array
		code, _, b, ok = splitConstructor(b)
	}
	if !ok || v.Kind() == Map && count%2 != 0 {
		return ErrMalformed
	}
	if isArray && code < Ubyte {
		if count > *zeroWidthLeft {
			return ErrTooMany
		}
		*zeroWidthLeft -= count
	}
	for ; count > 0; count-- {
		var item Value
		if isArray {
			item, b, ok = splitData(code, b)
		} else {
			item, b, ok = Split(b)
		}
		if !ok {
			return ErrMalformed
		}
		if err := validate(item, depthLeft-1, zeroWidthLeft); err != nil {
			return err
		}
	}
	if len(b) > 0 {
		return ErrMalformed
	}
	return nil
}

func isKnown(code byte) bool {
	switch (Value{Code: code}).Kind() {
	case Null, Boolean, Ubyte, Ushort, Uint, Ulong, Byte, Short, Int, Long, Float, Double, Decimal32, Decimal64,
		Decimal128, Char, Timestamp, UUID, Binary, String, Symbol, List, Map, Array:
		return true
	}
	return false
}

package fields

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
)

// Codec encodes or decodes, so that one function, a record's layout, lists its fields for both directions:
//
//	func (u *User) layout(c *fields.Codec) {
//		c.Text(&u.Name, &u.PasswordHash)
//		c.Texts(&u.Tags)
//	}
//
// Encoding only reads the fields, so a record that goroutines share needs no lock. Decoding follows the rules of Reader.
// The message path uses Reader and the Append functions instead, which allocate nothing.
type Codec struct {
	in  *Reader // nil while encoding
	out []byte
}

// Layout lists the fields of a T. A record's method is one: (*User).layout.
//
// The methods of Codec spell it out, because Go 1.27's compiler deadlocks on a generic alias there.
type Layout[T any] = func(*T, *Codec)

// Signed has the types that can be encoded as signed varints.
type Signed interface{ ~int | ~int32 | ~int64 }

// Integer has the types that can be encoded as unsigned varints.
type Integer interface {
	Signed | ~uint8 | ~uint16 | ~uint32 | ~uint64
}

// Encode appends the fields that a layout lists.
func Encode(dst []byte, layout func(*Codec)) []byte {
	c := Codec{out: dst}
	layout(&c)
	return c.out
}

// Decode reads the fields that a layout lists, and ignores any that a later release appends.
func Decode(b []byte, layout func(*Codec)) error {
	r := Read(b)
	r.Decode(layout)
	return r.Err()
}

// DecodeAll is like Decode, but fails if bytes remain.
func DecodeAll(b []byte, layout func(*Codec)) error {
	r := Read(b)
	r.Decode(layout)
	return r.Done()
}

// Decode reads the fields that a layout lists.
func (r *Reader) Decode(layout func(*Codec)) { layout(&Codec{in: r}) }

// IsDecoding reports whether the layout may change its record.
func (c *Codec) IsDecoding() bool { return c.in != nil }

// Follows reports whether the record goes on with fields that may be absent from its end. While encoding, that is
// isPresent.
func (c *Codec) Follows(isPresent bool) bool {
	if c.in == nil {
		return isPresent
	}
	return c.in.More()
}

// Require marks the input as malformed unless a decoded value is valid.
func (c *Codec) Require(isValid bool) {
	if c.in != nil && !isValid {
		c.in.Fail()
	}
}

// Field lists a value that has an encoding of its own.
func (c *Codec) Field[T any](v *T, encode func([]byte, T) []byte, decode func(*Reader) T) {
	if c.in != nil {
		*v = decode(c.in)
	} else {
		c.out = encode(c.out, *v)
	}
}

// Byte lists one byte.
func (c *Codec) Byte[T ~uint8](v *T) {
	if c.in != nil {
		*v = T(c.in.Byte())
	} else {
		c.out = append(c.out, byte(*v))
	}
}

// Bool lists booleans of one byte each.
func (c *Codec) Bool(values ...*bool) {
	for _, v := range values {
		c.Field(v, AppendBool, (*Reader).Bool)
	}
}

// Flags lists at most eight booleans that share a byte, the first one lowest. Any other bit is malformed.
func (c *Codec) Flags(flags ...*bool) {
	var bits byte
	for i, flag := range flags {
		if *flag {
			bits |= 1 << i
		}
	}

	c.Byte(&bits)
	if c.in == nil {
		return
	}

	c.Require(bits>>len(flags) == 0)
	for i, flag := range flags {
		*flag = bits>>i&1 != 0
	}
}

// Uint lists unsigned varints.
func (c *Codec) Uint[T Integer](values ...*T) {
	for _, v := range values {
		if c.in != nil {
			*v = T(c.in.Uint())
		} else {
			c.out = AppendUint(c.out, uint64(*v))
		}
	}
}

// UpTo lists unsigned varints that must not exceed limit.
func (c *Codec) UpTo[T Integer](limit T, values ...*T) {
	for _, v := range values {
		if c.in != nil {
			*v = T(c.in.UpTo(uint64(limit)))
		} else {
			c.out = AppendUint(c.out, uint64(*v))
		}
	}
}

// Int lists signed varints.
func (c *Codec) Int[T Signed](values ...*T) {
	for _, v := range values {
		if c.in != nil {
			*v = T(c.in.Int())
		} else {
			c.out = AppendInt(c.out, int64(*v))
		}
	}
}

// Fixed64 lists a number of eight bytes, the highest first.
func (c *Codec) Fixed64(v *uint64) {
	c.Field(v, binary.BigEndian.AppendUint64, func(r *Reader) uint64 {
		var b [8]byte
		copy(b[:], r.Take(8))
		return binary.BigEndian.Uint64(b[:])
	})
}

// Bytes lists byte slices, each with its length. Decoded ones alias the input.
func (c *Codec) Bytes[T ~[]byte](values ...*T) {
	for _, v := range values {
		if c.in != nil {
			*v = c.in.Bytes()
		} else {
			c.out = AppendBytes(c.out, *v)
		}
	}
}

// OwnBytes is like Bytes, but decodes copies.
func (c *Codec) OwnBytes(values ...*[]byte) {
	for _, v := range values {
		c.Field(v, AppendBytes, func(r *Reader) []byte { return bytes.Clone(r.Bytes()) })
	}
}

// Rest lists the bytes up to the end of the record. Decoded ones alias the input.
func (c *Codec) Rest[T ~[]byte](v *T) {
	if c.in != nil {
		*v = c.in.Take(uint64(len(c.in.Rest())))
	} else {
		c.out = append(c.out, *v...)
	}
}

// Text lists strings, each with its length.
func (c *Codec) Text[T ~string](values ...*T) {
	for _, v := range values {
		if c.in != nil {
			*v = T(c.in.Text())
		} else {
			c.out = AppendString(c.out, string(*v))
		}
	}
}

// Texts lists a slice of strings.
func (c *Codec) Texts[T ~string](s *[]T) { c.List(s, Text) }

// Uints lists a slice of unsigned varints.
func (c *Codec) Uints[S ~[]T, T Integer](s *S) { c.List(s, Uint) }

// List lists the length of a slice, and then its items, each of at least one byte. An empty one is decoded as nil.
func (c *Codec) List[S ~[]T, T any](s *S, layout func(*T, *Codec)) {
	if c.in == nil {
		c.out = AppendUint(c.out, uint64(len(*s)))
		for i := range *s {
			layout(&(*s)[i], c)
		}
		return
	}

	*s = nil
	for n := c.in.Count(); n > 0 && c.in.Err() == nil; n-- {
		var item T
		*s = append(*s, item)
		layout(&(*s)[len(*s)-1], c)
	}
}

// ToEnd is like List for the items that end a record, and lists no length.
func (c *Codec) ToEnd[S ~[]T, T any](s *S, layout func(*T, *Codec)) {
	if c.in == nil {
		for i := range *s {
			layout(&(*s)[i], c)
		}
		return
	}

	*s = nil
	for c.in.More() {
		var item T
		*s = append(*s, item)
		layout(&(*s)[len(*s)-1], c)
	}
}

// Pointer lists whether a pointer is set, and then its value.
func (c *Codec) Pointer[T any](p **T, layout func(*T, *Codec)) {
	isSet := *p != nil
	c.Bool(&isSet)
	if isSet {
		c.Target(p, layout)
	}
}

// Optional lists a pointer's value at the end of a record, and nothing if it is nil.
func (c *Codec) Optional[T any](p **T, layout func(*T, *Codec)) {
	if c.Follows(*p != nil) {
		c.Target(p, layout)
	}
}

// Target lists the value of a pointer that is always set.
func (c *Codec) Target[T any](p **T, layout func(*T, *Codec)) {
	if c.in != nil {
		*p = new(T)
	}
	layout(*p, c)
}

// Map lists the size of a map, and then its entries in any order. A decoded map is never nil.
func (c *Codec) Map[K comparable, V any](m *map[K]V, layout func(*K, *V)) {
	if c.in == nil {
		c.out = AppendUint(c.out, uint64(len(*m)))
		for key, value := range *m {
			layout(&key, &value)
		}
		return
	}

	*m = map[K]V{}
	for n := c.in.Count(); n > 0 && c.in.Err() == nil; n-- {
		var key K
		var value V
		layout(&key, &value)
		(*m)[key] = value
	}
}

// SortedMap is like Map for numbers as keys, and lists the entries in their order. Equal maps then have equal bytes.
func (c *Codec) SortedMap[K Integer, V any](m *map[K]V, layout func(*V, *Codec)) {
	entry := func(key *K, value *V) {
		c.Uint(key)
		layout(value, c)
	}
	if c.in != nil {
		c.Map(m, entry)
		return
	}

	c.out = AppendUint(c.out, uint64(len(*m)))
	for _, key := range slices.Sorted(maps.Keys(*m)) {
		entry(&key, new((*m)[key]))
	}
}

package fields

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

// Unsigned has the types that are encoded as unsigned varints.
type Unsigned interface {
	~uint8 | ~uint16 | ~uint32 | ~uint64
}

// Encode appends the fields that a layout lists.
func Encode(dst []byte, layout func(*Codec)) []byte {
	c := Codec{out: dst}
	layout(&c)
	return c.out
}

// Decode reads the fields that a layout lists.
func (r *Reader) Decode(layout func(*Codec)) { layout(&Codec{in: r}) }

// IsDecoding reports whether the layout may change its record.
func (c *Codec) IsDecoding() bool { return c.in != nil }

// More reports whether further fields follow. It is for those that the last release neither writes nor reads.
func (c *Codec) More() bool { return c.in == nil || c.in.More() }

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
func (c *Codec) Uint[T Unsigned](values ...*T) {
	for _, v := range values {
		if c.in != nil {
			*v = T(c.in.Uint())
		} else {
			c.out = AppendUint(c.out, uint64(*v))
		}
	}
}

// UpTo lists unsigned varints that must not exceed limit.
func (c *Codec) UpTo[T Unsigned | ~int64](limit T, values ...*T) {
	for _, v := range values {
		if c.in != nil {
			*v = T(c.in.UpTo(uint64(limit)))
		} else {
			c.out = AppendUint(c.out, uint64(*v))
		}
	}
}

// Int lists signed varints.
func (c *Codec) Int(values ...*int64) {
	for _, v := range values {
		c.Field(v, AppendInt, (*Reader).Int)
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
func (c *Codec) Texts[T ~string](s *[]T) { c.List(s, func(v *T, c *Codec) { c.Text(v) }) }

// Uints lists a slice of unsigned varints.
func (c *Codec) Uints[T Unsigned](s *[]T) { c.List(s, func(v *T, c *Codec) { c.Uint(v) }) }

// List lists the length of a slice, and then its items, each of at least one byte. An empty one is decoded as nil.
func (c *Codec) List[T any](s *[]T, layout func(*T, *Codec)) {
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

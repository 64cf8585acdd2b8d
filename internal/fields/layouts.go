package fields

// This file has the layouts of values that are no records.

// Nothing is the Layout of an empty value.
func Nothing(*struct{}, *Codec) {}

// Bool is the Layout of a boolean.
func Bool(v *bool, c *Codec) { c.Bool(v) }

// Uint is the Layout of an unsigned varint.
func Uint[T Integer](v *T, c *Codec) { c.Uint(v) }

// Int is the Layout of a signed varint.
func Int[T Signed](v *T, c *Codec) { c.Int(v) }

// Fixed64 is the Layout of a number of eight bytes.
func Fixed64(v *uint64, c *Codec) { c.Fixed64(v) }

// Text is the Layout of a string with its length.
func Text[T ~string](v *T, c *Codec) { c.Text(v) }

// Raw is the Layout of bytes that are passed on as they are.
func Raw(v *[]byte, c *Codec) { c.Rest(v) }

// Many returns the Layout of items that follow each other up to the end.
func Many[T any](item Layout[T]) Layout[[]T] {
	return func(s *[]T, c *Codec) { c.ToEnd(s, item) }
}

// Ascending returns the Layout for the items of one sorted list. Each is encoded as its distance from the previous
// one, or from 0, which must be at least minDistance.
func Ascending[T ~uint64](minDistance T) Layout[T] {
	var previous T
	return func(v *T, c *Codec) {
		distance := *v - previous
		c.Uint(&distance)
		c.Require(distance >= minDistance && previous+distance >= previous)

		previous += distance
		if c.IsDecoding() {
			*v = previous
		}
	}
}

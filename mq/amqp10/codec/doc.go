// Package codec encodes and decodes the type system of AMQP 1.0 (part 1 of the standard).
//
// Decoding allocates nothing and does not recurse: a Value aliases its input, and a compound value is decoded
// only when its items are visited. Validate checks a whole value, with bounded nesting, in time that is linear
// in its size. Encoding appends to a buffer.
package codec

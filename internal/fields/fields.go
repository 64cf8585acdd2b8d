// Package fields encodes and decodes the fields of frames between nodes, log entries and snapshots: varints
// (see encoding/binary) and length-prefixed bytes. It defines no message formats.
package fields

import (
	"encoding/binary"
	"errors"
)

// ErrMalformed means that the input is truncated or does not hold the expected fields.
var ErrMalformed = errors.New("malformed or cut short")

// Reader decodes fields in sequence. After the first error all reads return zero values, so the caller needs
// to check Err or Done only at the end. Use Count to bound a loop over items.
type Reader struct {
	b      []byte
	failed bool
}

// Read returns a Reader of b. b must not change while the decoded values are in use.
func Read(b []byte) Reader { return Reader{b: b} }

// Fail marks the input as malformed.
func (r *Reader) Fail() { r.b, r.failed = nil, true }

// Err returns ErrMalformed if a read has failed.
func (r *Reader) Err() error {
	if r.failed {
		return ErrMalformed
	}
	return nil
}

// Done is like Err, but also fails if unread bytes remain.
func (r *Reader) Done() error {
	if r.failed || len(r.b) > 0 {
		return ErrMalformed
	}
	return nil
}

// Rest returns the unread bytes.
func (r *Reader) Rest() []byte { return r.b }

// More reports whether unread bytes remain.
func (r *Reader) More() bool { return len(r.b) > 0 }

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.b) == 0 {
		r.Fail()
		return 0
	}
	c := r.b[0]
	r.b = r.b[1:]
	return c
}

// Bool decodes a value from AppendBool. Any nonzero byte is true.
func (r *Reader) Bool() bool { return r.Byte() != 0 }

// Uint decodes a value from AppendUint.
func (r *Reader) Uint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// UpTo is like Uint, but fails if the value exceeds limit.
func (r *Reader) UpTo(limit uint64) uint64 {
	n := r.Uint()
	if n > limit {
		r.Fail()
		return 0
	}
	return n
}

// Int decodes a value from AppendInt.
func (r *Reader) Int() int64 {
	v, n := binary.Varint(r.b)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// Count decodes the number of following items, each of which takes at least one byte.
func (r *Reader) Count() int { return int(r.UpTo(uint64(len(r.b)))) }

// Take returns the next n bytes, or nil if n is 0. The result aliases the input, and has no spare capacity.
func (r *Reader) Take(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.Fail()
		return nil
	}
	if n == 0 {
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

// Skip advances to rest, a suffix of Rest that another decoder has left unread.
func (r *Reader) Skip(rest []byte) { r.b = rest }

// Bytes decodes a value from AppendBytes. As with Take, the result aliases the input.
func (r *Reader) Bytes() []byte { return r.Take(r.Uint()) }

// Text decodes a value from AppendString. It is not called String, which fmt would call.
func (r *Reader) Text() string { return string(r.Bytes()) }

// AppendUint appends v as an unsigned varint.
func AppendUint(dst []byte, v uint64) []byte { return binary.AppendUvarint(dst, v) }

// AppendInt appends v as a signed varint.
func AppendInt(dst []byte, v int64) []byte { return binary.AppendVarint(dst, v) }

// AppendBytes appends v with a length prefix.
func AppendBytes(dst, v []byte) []byte { return append(AppendUint(dst, uint64(len(v))), v...) }

// AppendString appends s with a length prefix.
func AppendString(dst []byte, s string) []byte {
	return append(AppendUint(dst, uint64(len(s))), s...)
}

// AppendBool appends 1 for true and 0 for false.
func AppendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

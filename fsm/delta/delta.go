// Package delta encodes a byte string as its differences from an earlier one, the base.
//
// A delta has the checksum of its result, so a wrong base is detected. Deltas are stored in logs:
//
//	checksum | uvarint size of the result | { uvarint n<<1 | n bytes, or: uvarint n<<1+1 | uvarint position in the base }
package delta

import (
	"bytes"
	"crypto/sha256"

	"warren/internal/fields"
)

const checksumBytes = 16

// span is a part of the target. The base has the same bytes at from, unless from is literal.
type span struct{ start, end, from int }

const literal = -1

// Append appends the delta that turns base into target. Both must be smaller than 4 GiB.
func Append(dst, base, target []byte) []byte {
	spans := []span{{0, len(target), literal}}
	// Large blocks are unambiguous even in repetitive data, and leave little to index for the smaller ones.
	for _, blockBytes := range [...]int{8192, 256, 16} {
		spans = refine(spans, base, target, blockBytes)
	}
	encoded := appendSpans(dst, spans, target)
	if uint64(len(target)) > targetBytesMax(base, encoded[len(dst):]) {
		return Append(dst, nil, target)
	}
	return encoded
}

// targetBytesMax keeps a small delta from taking much memory by copying its base many times.
func targetBytesMax(base, delta []byte) uint64 { return 2*uint64(len(base)) + uint64(len(delta)) }

func appendSpans(dst []byte, spans []span, target []byte) []byte {
	dst = fields.AppendUint(append(dst, checksum(target)...), uint64(len(target)))
	for _, s := range spans {
		size := uint64(s.end - s.start)
		if s.from == literal {
			dst = append(fields.AppendUint(dst, size<<1), target[s.start:s.end]...)
		} else {
			dst = fields.AppendUint(fields.AppendUint(dst, size<<1|1), uint64(s.from))
		}
	}
	return dst
}

// Apply returns the target of a delta. ok is false if the delta is malformed, needs another base, or has a
// target of more than bytesMax.
func Apply(base, delta []byte, bytesMax uint64) (target []byte, ok bool) {
	p := fields.Read(delta)
	sum, size := p.Take(checksumBytes), p.UpTo(min(bytesMax, targetBytesMax(base, delta)))
	target = make([]byte, 0, size)
	for p.More() {
		head := p.Uint()
		n := head >> 1
		switch {
		case n > size-uint64(len(target)):
			p.Fail()
		case head&1 == 0:
			target = append(target, p.Take(n)...)
		case n > uint64(len(base)):
			p.Fail()
		default:
			from := p.UpTo(uint64(len(base)) - n)
			target = append(target, base[from:from+n]...)
		}
	}
	return target, p.Err() == nil && bytes.Equal(sum, checksum(target))
}

func checksum(b []byte) []byte {
	sum := sha256.Sum256(b)
	return sum[:checksumBytes]
}

package mq

import (
	"slices"
	"strings"
	"unsafe"
)

// Uncleared returns an empty slice with a capacity of n bytes that are not zeroed. Zeroing 128 MiB takes as
// long as dozens of Raft commits, and the caller may hold a lock that blocks those commits. The bytes beyond
// the slice's length are arbitrary, so the caller may only append.
func Uncleared(n int) []byte {
	if n <= 0 {
		return nil
	}
	var b strings.Builder // the standard library's only way to allocate without zeroing
	b.Grow(n)
	b.WriteByte(0) // an empty string has no defined data pointer
	return unsafe.Slice(unsafe.StringData(b.String()), n)[:0]
}

// copyPieceBytes is the size of one uninterruptible copy.
const copyPieceBytes = 64 << 10

// Joined returns the concatenation of parts, in a slice with a capacity of n bytes. It copies in small
// pieces, because newly allocated memory is slow to fill and a copy cannot be preempted. A single 16 MiB copy
// can take 30 ms, during which the garbage collector blocks a second processor while it waits to scan the
// goroutine.
func Joined(n int, parts ...[]byte) []byte {
	dst := Uncleared(n)
	for _, part := range parts {
		for piece := range slices.Chunk(part, copyPieceBytes) {
			dst = append(dst, piece...)
		}
	}
	return dst
}

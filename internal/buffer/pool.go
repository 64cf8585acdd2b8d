// Package buffer keeps memory for use after use. A frame with messages lives for a moment only. In
// memory of its own it has to be cleared and collected, and it is in no cache of the processor.
//
// Nobody has to give anything back: then the garbage collector takes it.
package buffer

import (
	"math/bits"
	"sync"
	"unsafe"
)

const (
	// minBits and maxBits bound the sizes that are kept: 256 bytes to 2 MiB.
	minBits, maxBits = 8, 21
	// numClasses are the powers of two, and those half way between them.
	numClasses = 2*(maxBits-minBits) + 1
)

// Pool has memory that was given back. The garbage collector takes what nobody asks for. It is safe
// for concurrent use. A nil Pool keeps nothing.
type Pool struct {
	free [numClasses]sync.Pool // *byte: the first of classBytes(i)
}

// classBytes is how long memory of a size is.
func classBytes(class int) int { return (2 + class%2) << (minBits - 1 + class/2) }

// classFor is the least size that has room for n bytes.
func classFor(n int) int {
	if n <= 1<<minBits {
		return 0
	}
	class := 2 * (bits.Len(uint(n-1)) - minBits)
	if n <= classBytes(class-1) {
		class--
	}
	return class
}

// Get returns an empty slice with room for n bytes at least. What is in that room means nothing.
func (p *Pool) Get(n int) []byte {
	if p == nil || n > 1<<maxBits {
		return make([]byte, 0, n)
	}
	class := classFor(n)
	if first, ok := p.free[class].Get().(*byte); ok {
		return unsafe.Slice(first, classBytes(class))[:0]
	}
	return make([]byte, 0, classBytes(class))
}

// Put takes all the room of b, which nobody may use any more. It need not be of Get.
func (p *Pool) Put(b []byte) {
	if p == nil || cap(b) > 1<<maxBits {
		return
	}
	if class := classFor(cap(b)); cap(b) == classBytes(class) {
		spoil(b[:cap(b)])
		p.free[class].Put(unsafe.SliceData(b))
	}
}

// Grow returns b with room for n more bytes. If that is other memory, it has put b.
func (p *Pool) Grow(b []byte, n int) []byte {
	if n <= cap(b)-len(b) {
		return b
	}
	grown := append(p.Get(max(len(b)+n, 2*len(b))), b...)
	p.Put(b)
	return grown
}

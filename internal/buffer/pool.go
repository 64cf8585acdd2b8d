// Package buffer pools byte slices. Frames with messages are short-lived, and a new allocation for each would
// have to be zeroed and collected, and would miss the CPU cache.
//
// Returning a buffer is optional: the garbage collector frees the others.
package buffer

import (
	"math/bits"
	"sync"
	"unsafe"
)

const (
	// minBits and maxBits bound the pooled capacities: 256 bytes to 2 MiB.
	minBits, maxBits = 8, 21
	// numClasses counts the size classes: the powers of two, and the midpoints between them.
	numClasses = 2*(maxBits-minBits) + 1
)

// Pool holds free buffers, until they are reused or garbage collected. It is safe for concurrent use. A nil
// Pool allocates every buffer.
type Pool struct {
	free [numClasses]sync.Pool // *byte, the start of a buffer of classBytes(i)
}

// classBytes returns the capacity of a size class.
func classBytes(class int) int { return (2 + class%2) << (minBits - 1 + class/2) }

// classFor returns the smallest size class that holds n bytes.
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

// Get returns an empty slice with a capacity of at least n. The backing array is not zeroed.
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

// Put returns b's whole backing array to the pool if its capacity is a size class, and otherwise leaves it to
// the garbage collector. b must not be used afterwards. It need not be from Get.
func (p *Pool) Put(b []byte) {
	if p == nil || cap(b) > 1<<maxBits {
		return
	}
	if class := classFor(cap(b)); cap(b) == classBytes(class) {
		poison(b[:cap(b)])
		p.free[class].Put(unsafe.SliceData(b))
	}
}

// Grow returns b with capacity for n more bytes. If it reallocates, it returns the old buffer to the pool.
func (p *Pool) Grow(b []byte, n int) []byte {
	if n <= cap(b)-len(b) {
		return b
	}
	grown := append(p.Get(max(len(b)+n, 2*len(b))), b...)
	p.Put(b)
	return grown
}

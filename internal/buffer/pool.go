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
	// leastBits and mostBits bound the sizes that are kept: 256 bytes to 2 MiB.
	leastBits, mostBits = 8, 21
	// sizes are the powers of two, and those half way between them.
	sizes = 2*(mostBits-leastBits) + 1
)

// Pool has memory that was given back. The garbage collector takes what nobody asks for. It is safe
// for concurrent use. A nil Pool keeps nothing.
type Pool struct {
	free [sizes]sync.Pool // *byte: the first of bytesOf(i)
}

// bytesOf is how long memory of a size is.
func bytesOf(size int) int { return (2 + size%2) << (leastBits - 1 + size/2) }

// sizeOf is the least size that has room for n bytes.
func sizeOf(n int) int {
	if n <= 1<<leastBits {
		return 0
	}
	size := 2 * (bits.Len(uint(n-1)) - leastBits)
	if n <= bytesOf(size-1) {
		size--
	}
	return size
}

// Get returns an empty slice with room for n bytes at least. What is in that room means nothing.
func (p *Pool) Get(n int) []byte {
	if p == nil || n > 1<<mostBits {
		return make([]byte, 0, n)
	}
	size := sizeOf(n)
	if first, ok := p.free[size].Get().(*byte); ok {
		return unsafe.Slice(first, bytesOf(size))[:0]
	}
	return make([]byte, 0, bytesOf(size))
}

// Put takes all the room of b, which nobody may use any more. It need not be of Get.
func (p *Pool) Put(b []byte) {
	if p == nil || cap(b) > 1<<mostBits {
		return
	}
	if size := sizeOf(cap(b)); cap(b) == bytesOf(size) {
		spoil(b[:cap(b)])
		p.free[size].Put(unsafe.SliceData(b))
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

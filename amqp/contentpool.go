package amqp

import (
	"math/bits"
	"sync"
)

// pooledBits bounds the messages whose memory is used again: 256 KiB.
const pooledBits = 18

// contentPool has the memory of publishes that the broker has copied, for the next ones. It is
// sorted by powers of two, so that a message that is kept after all holds less than twice its size.
// The garbage collector takes what nobody asks for. Safe for concurrent use.
type contentPool struct {
	sizes [pooledBits + 1]sync.Pool // *[]byte
}

// get returns room for a message of n bytes, or nil if that is too large.
func (p *contentPool) get(n int) *[]byte {
	size := bits.Len(uint(n - 1))
	if size > pooledBits {
		return nil
	}
	if b, ok := p.sizes[size].Get().(*[]byte); ok {
		return b
	}
	return new(make([]byte, 0, 1<<size))
}

// put takes back what get returned.
func (p *contentPool) put(b *[]byte) {
	if b != nil {
		p.sizes[bits.Len(uint(cap(*b)-1))].Put(b)
	}
}

package segment

import (
	"slices"

	"warren/internal/buffer"
)

const (
	// blockBytesMax is the size that the blocks of a chunk grow to, from blockBytesMin.
	blockBytesMax = 256 << 10
	blockBytesMin = 512
	// blockBytesShort is what they grow to in a queue that holds less. A full chunk has
	// fewer than blocksMax of them.
	blockBytesShort = 32 << 10
	// blocksMax keeps block numbers within the bits of hot.own and hot.seen.
	blocksMax = 64
	// freeBlocksMax and freeBytesMax bound what a group keeps for reuse.
	freeBlocksMax = 64
	freeBytesMax  = 512 << 10
)

// blockPool has the blocks that were freed last, for the next messages.
type blockPool struct {
	blocks [][]byte // the oldest first
	bytes  int
	shared *buffer.Pool // has those of blockBytesMax, if it is not nil
}

// ShareBlocks has the store take its largest blocks from a pool, and give them back to it.
func (s *Store) ShareBlocks(pool *buffer.Pool) { s.free.shared = pool }

// get returns room for at least n bytes, of which the caller wants twice as many
// or more. A new block is for as many bodies of that size as fit into what is wanted:
// neighbours are alike, mostly, and what is left over would stay empty.
func (p *blockPool) get(n, wanted int) []byte {
	size := blockBytesMax
	if wanted < blockBytesMax {
		size = wanted - wanted%max(n, 1)
	}
	if size == blockBytesMax && p.shared != nil {
		return p.shared.Get(size)[:size]
	}
	for i, b := range slices.Backward(p.blocks) {
		if len(b) >= size-size/4 && len(b) <= size+size/2 {
			return p.take(i)
		}
	}
	b := slices.Grow([]byte(nil), size)
	return b[:cap(b)] // with what the allocator adds
}

// put takes back what get returned.
func (p *blockPool) put(b []byte) {
	if len(b) == blockBytesMax && p.shared != nil {
		p.shared.Put(b)
		return
	}
	p.blocks, p.bytes = append(p.blocks, b), p.bytes+len(b)
	for len(p.blocks) > freeBlocksMax || p.bytes > freeBytesMax {
		p.take(0)
	}
}

func (p *blockPool) take(i int) []byte {
	b := p.blocks[i]
	p.blocks, p.bytes = slices.Delete(p.blocks, i, i+1), p.bytes-len(b)
	return b
}

// freeBlock takes a block from a chunk that needs nothing in it any more, and is not shared.
// Only blocks that no Get has shown are written to again: a body that was handed out may still
// be on its way to a client's socket, and only the garbage collector knows when it has gone. A
// follower never reads, and a leader peeks at what it delivers: both recycle most of theirs.
func (s *Store) freeBlock(h *resident, i int) {
	b := h.blocks[i]
	if b == nil {
		return
	}
	h.blocks[i] = nil
	escaped := h.escaped&(1<<i) != 0
	if h.owned&(1<<i) == 0 {
		s.releaseRef(h, i, escaped)
		return
	}
	if !escaped {
		s.free.put(b)
	}
	s.account(h, -int64(len(b)))
}

// freeLeadingBlocks frees the blocks before that of a chunk's first live message. Bodies are copied into
// one block after the other, so that all in these is dead. A shared body says nothing of that: the
// block before it is still being filled.
func (c *chunk) freeLeadingBlocks(s *Store) {
	h := c.mem
	if h == nil || c.shared || c.live == 0 {
		return
	}
	first := int(h.recs[c.prefix].block)
	if h.owned&(1<<first) == 0 {
		return
	}
	for i := range first {
		if h.owned&(1<<i) != 0 {
			s.freeBlock(h, i)
		}
	}
}

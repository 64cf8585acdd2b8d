package segment

import (
	"slices"

	"warren/internal/buffer"
)

const (
	// A chunk's blocks grow from blockBytesMin to blockBytesMax.
	blockBytesMax = 256 << 10
	blockBytesMin = 512
	// shortQueueBlockBytes limits the block size of a queue that holds fewer bytes than this. A full chunk
	// has fewer than blocksMax blocks of this size.
	shortQueueBlockBytes = 32 << 10
	// blocksMax keeps block numbers within the bits of resident.ownedBlocks and resident.retainedBlocks.
	blocksMax = 64
	// freeBlocksMax and freeBytesMax limit the blocks that a group keeps for reuse.
	freeBlocksMax = 64
	freeBytesMax  = 512 << 10
)

// blockPool keeps recently freed blocks for reuse.
type blockPool struct {
	blocks     [][]byte // oldest first
	bytes      int
	sharedPool *buffer.Pool // if set, holds the blocks of size blockBytesMax, and those that do not fit here
}

// ShareBlocks makes the store allocate its largest blocks from pool, and return them to it.
func (s *Store) ShareBlocks(pool *buffer.Pool) { s.freeBlocks.sharedPool = pool }

// ReuseEvictedBlocks makes the store reuse the memory of the messages that it pages out. A body from Peek, Inspect or Scan
// is then valid only while the owner's lock is held. Otherwise paging leaves garbage as fast as the disk runs, and
// on a nearly full node the collector falls behind.
func (s *Store) ReuseEvictedBlocks() { s.reusesEvicted = true }

// get returns a block for bodies of n bytes. preferredSize is at least 2*n. It is rounded down to a multiple
// of n, because consecutive bodies tend to have the same size and the remainder would be wasted. A store that is paging
// frees many blocks at once, so it accepts the coarser sizes of the shared pool.
func (p *blockPool) get(n, preferredSize int, isPaging bool) []byte {
	size := blockBytesMax
	if preferredSize < blockBytesMax {
		size = preferredSize - preferredSize%max(n, 1)
	}
	if size == blockBytesMax && p.sharedPool != nil {
		return p.sharedPool.Get(size)[:size]
	}
	for i, b := range slices.Backward(p.blocks) {
		if len(b) >= size-size/4 && len(b) <= size+size/2 {
			return p.take(i)
		}
	}
	if isPaging && p.sharedPool != nil {
		b := p.sharedPool.Get(size)
		return b[:cap(b)]
	}
	b := slices.Grow([]byte(nil), size)
	return b[:cap(b)] // use the allocator's rounding
}

func (p *blockPool) put(b []byte) {
	if len(b) > blockBytesMax { // a large extent
		return
	}
	if len(b) == blockBytesMax && p.sharedPool != nil {
		p.sharedPool.Put(b)
		return
	}
	p.blocks, p.bytes = append(p.blocks, b), p.bytes+len(b)
	for len(p.blocks) > freeBlocksMax || p.bytes > freeBytesMax {
		p.sharedPool.Put(p.take(0))
	}
}

// getForExtent returns a buffer for reading an extent. It needs no lock.
func (p *blockPool) getForExtent(size uint32) []byte {
	if size > blockBytesMax { // the pool's sizes would waste much of the budget
		return make([]byte, size)
	}
	return p.sharedPool.Get(int(size))[:size]
}

func (p *blockPool) take(i int) []byte {
	b := p.blocks[i]
	p.blocks, p.bytes = slices.Delete(p.blocks, i, i+1), p.bytes-len(b)
	return b
}

// freeBlock removes a block that is no longer needed from an unshared chunk. The block is reused only if Get
// never returned a body from it: such a body may still be queued for a client's socket, and only the garbage
// collector knows when it is unused. Followers never read and leaders deliver with Peek, so both reuse most
// blocks.
func (s *Store) freeBlock(mem *resident, i int) {
	b := mem.blocks[i]
	if b == nil {
		return
	}
	mem.blocks[i] = nil
	retained := mem.retainedBlocks&(1<<i) != 0
	if mem.ownedBlocks&(1<<i) == 0 {
		s.releaseRef(mem, i, retained)
		return
	}
	if !retained {
		s.freeBlocks.put(b)
	}
	s.countChunkMemory(mem, -int64(len(b)))
}

// freeAllBlocks frees the blocks of a chunk that leaves the memory, unless a view may still read them.
func (s *Store) freeAllBlocks(mem *resident) {
	if mem.isCaptured() {
		return
	}
	for i := range mem.blocks {
		s.freeBlock(mem, i)
	}
}

// freeLeadingBlocks frees the blocks before the one that holds the first live message. Blocks are filled in
// order, so those blocks hold only dropped bodies. It frees nothing if the first live message is in memory
// shared with other queues, because an earlier block may then still be in use for new bodies.
func (c *chunk) freeLeadingBlocks(s *Store) {
	mem := c.mem
	if mem == nil || mem.isCaptured() || c.liveCount == 0 {
		return
	}
	first := int(mem.recs[c.deadPrefix].block)
	if mem.ownedBlocks&(1<<first) == 0 {
		return
	}
	for i := range first {
		if mem.ownedBlocks&(1<<i) != 0 {
			s.freeBlock(mem, i)
		}
	}
}

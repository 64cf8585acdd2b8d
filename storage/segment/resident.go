package segment

import "time"

// rec locates one message in a chunk's blocks. It holds no pointer, so the garbage collector does not scan a
// chunk's records.
type rec struct {
	expiryMs    int64
	off, bytes  uint32
	flags, prio uint8
	block       uint8
	hole        bool   // the slot of a sequence number that was never put
	weight      uint32 // according to IndexOptions.Weigh
}

const (
	// recBytes is the size of a rec.
	recBytes = 24
	// recsMin is the initial capacity of a chunk's records.
	recsMin = 4
	// Below recsSlowGrowthMax records, the capacity grows by half instead of doubling. This saves memory in
	// short queues.
	recsSlowGrowthMax = 32
)

// resident is the in-memory part of a chunk. Its data is append-only, so a View needs to capture only the
// lengths.
type resident struct {
	recs   []rec
	blocks [][]byte   // bodies; a block never moves or changes its length
	refs   []shareRef // indexed by block, for blocks shared with other queues; may be shorter than blocks

	putBytes         int64 // size of all bodies ever put in the chunk
	currentBlock     int   // the block being filled; -1 if there is none
	currentBlockUsed int   // bytes used in the current block

	ownedBlocks, retainedBlocks uint64 // bit i: the chunk allocated block i; a reader may have retained part of block i

	bytes          int64 // memory that the chunk allocated itself
	sharedPart     int64 // the chunk's portion of the memory shared with other queues
	extraDiskBytes int64 // the chunk's contribution to Pager.extraDiskBytes
	unsavedBytes   int64 // the chunk's contribution to Store.unsavedBytes
	// reservedUntil is the time (see Pager.now) until which the chunk is kept for a waiting reader, or 0.
	reservedUntil time.Duration

	// Links in one of the store's rings.
	prev, next     *resident
	chunk          *chunk
	queue          *queue
	captures       uint32 // views that may read the blocks, which must not change; only a page-out gives its own back
	recsAliased    bool   // recs is a slice of the records of a shared run; see shared.go
	loadedFromDisk bool   // counted in Pager.loadedBytes
	inBacklog      bool   // in Store.backlog, and counted in Pager.backlogBytes
}

func (mem *resident) addRec(s *Store, r rec) {
	if len(mem.recs) == cap(mem.recs) {
		growth := min(cap(mem.recs), chunkSlots-cap(mem.recs))
		if cap(mem.recs) < recsSlowGrowthMax {
			growth = max(recsMin, cap(mem.recs)/2)
		}
		mem.recs = append(make([]rec, 0, cap(mem.recs)+growth), mem.recs...)
		if mem.recsAliased {
			growth, mem.recsAliased = cap(mem.recs), false
		}
		s.countChunkMemory(mem, int64(growth)*recBytes)
	}
	mem.recs = append(mem.recs, r)
}

// addBody copies a body into a block, and stores its location in r.
func (mem *resident) addBody(s *Store, r *rec, body []byte) {
	r.bytes = uint32(len(body))
	mem.putBytes += int64(len(body))
	if mem.currentBlock < 0 || len(mem.blocks[mem.currentBlock])-mem.currentBlockUsed < len(body) {
		mem.currentBlock, mem.currentBlockUsed = len(mem.blocks), 0
		mem.ownedBlocks |= 1 << mem.currentBlock
		growthTarget := min(mem.putBytes-int64(len(body)), max(shortQueueBlockBytes, mem.queue.usage.bytes))
		b := s.freeBlocks.get(len(body), max(blockBytesMin, 2*len(body), int(growthTarget)), s.pagedOutChunks > 0)
		mem.blocks = append(mem.blocks, b)
		s.countChunkMemory(mem, int64(len(b)))
	}
	r.block, r.off = uint8(mem.currentBlock), uint32(mem.currentBlockUsed)
	mem.currentBlockUsed += copy(mem.blocks[mem.currentBlock][mem.currentBlockUsed:], body)
}

func (mem *resident) isCaptured() bool { return mem.captures > 0 }

// usesShare reports whether the chunk has a block that it did not allocate.
func (mem *resident) usesShare() bool { return mem.ownedBlocks != 1<<len(mem.blocks)-1 }

// memory returns the chunk's memory, including its portion of the memory shared with other queues.
func (mem *resident) memory() int64 { return mem.bytes + mem.sharedPart }

// record returns the message in slot. mayRetain means that the caller may retain the body.
func (mem *resident) record(slot int, mayRetain bool) Record {
	r := &mem.recs[slot]
	if mayRetain {
		mem.retainedBlocks |= 1 << r.block
	}
	return r.record(mem.blocks)
}

func (r *rec) record(blocks [][]byte) Record {
	b := blocks[r.block][r.off : r.off+r.bytes : r.off+r.bytes]
	return Record{Flags: r.flags, Priority: r.prio, ExpiryMs: r.expiryMs, Body: b}
}

// reset reinitializes a chunk that no reader has retained. It keeps the block being filled, if any.
func (c *chunk) reset(s *Store) {
	mem := c.mem
	var keptBlock []byte
	for i := range mem.blocks {
		if i == mem.currentBlock {
			keptBlock = mem.blocks[i]
		} else {
			s.freeBlock(mem, i)
		}
	}
	clear(mem.blocks)
	if mem.recsAliased {
		mem.recs = nil
	}
	s.addExtraDiskBytes(mem, -mem.extraDiskBytes)
	bytes := int64(cap(mem.recs))*recBytes + int64(len(keptBlock))
	s.countChunkMemory(mem, bytes-mem.bytes)
	if c.file != nil {
		c.file.unref()
	}
	*c = chunk{mem: mem}
	*mem = resident{
		recs: mem.recs[:0], blocks: mem.blocks[:0], refs: mem.refs[:0], currentBlock: -1,
		bytes: mem.bytes, prev: mem.prev, next: mem.next, chunk: c, queue: mem.queue,
	}
	if keptBlock != nil {
		mem.blocks, mem.currentBlock, mem.ownedBlocks = append(mem.blocks, keptBlock), 0, 1
	}
}

// ring is a circular list of resident chunks, in insertion order.
type ring struct{ root resident }

func (r *ring) init() { r.root.prev, r.root.next = &r.root, &r.root }

func (r *ring) push(mem *resident) {
	mem.prev, mem.next = r.root.prev, &r.root
	mem.prev.next, r.root.prev = mem, mem
}

func (mem *resident) unlink() {
	mem.prev.next, mem.next.prev = mem.next, mem.prev
	mem.prev, mem.next = nil, nil
}

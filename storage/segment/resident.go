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
	// reservedUntil is when, on the Pager's clock, the reservation for a waiting reader ends. It is 0 after a
	// read.
	reservedUntil time.Duration

	// Links in one of the store's rings.
	prev, next     *resident
	chunk          *chunk
	queue          *queue
	recsAliased    bool // recs is a slice of the records of a shared run; see shared.go
	loadedFromDisk bool // counted in Pager.loadedBytes
	inBacklog      bool // in Store.backlog, and counted in Pager.backlogBytes
}

func (h *resident) addRec(s *Store, r rec) {
	if len(h.recs) == cap(h.recs) {
		growth := min(cap(h.recs), chunkSlots-cap(h.recs))
		if cap(h.recs) < recsSlowGrowthMax {
			growth = max(recsMin, cap(h.recs)/2)
		}
		h.recs = append(make([]rec, 0, cap(h.recs)+growth), h.recs...)
		if h.recsAliased {
			growth, h.recsAliased = cap(h.recs), false
		}
		s.countChunkMemory(h, int64(growth)*recBytes)
	}
	h.recs = append(h.recs, r)
}

// addBody copies a body into a block, and stores its location in r.
func (h *resident) addBody(s *Store, r *rec, body []byte) {
	r.bytes = uint32(len(body))
	h.putBytes += int64(len(body))
	if h.currentBlock < 0 || len(h.blocks[h.currentBlock])-h.currentBlockUsed < len(body) {
		h.currentBlock, h.currentBlockUsed = len(h.blocks), 0
		h.ownedBlocks |= 1 << h.currentBlock
		growthTarget := min(h.putBytes-int64(len(body)), max(shortQueueBlockBytes, h.queue.usage.bytes))
		b := s.freeBlocks.get(len(body), max(blockBytesMin, 2*len(body), int(growthTarget)))
		h.blocks = append(h.blocks, b)
		s.countChunkMemory(h, int64(len(b)))
	}
	r.block, r.off = uint8(h.currentBlock), uint32(h.currentBlockUsed)
	h.currentBlockUsed += copy(h.blocks[h.currentBlock][h.currentBlockUsed:], body)
}

// usesShare reports whether the chunk has a block that it did not allocate.
func (h *resident) usesShare() bool { return h.ownedBlocks != 1<<len(h.blocks)-1 }

// memory returns the chunk's memory, including its portion of the memory shared with other queues.
func (h *resident) memory() int64 { return h.bytes + h.sharedPart }

// record returns the message in slot. mayRetain means that the caller may retain the body.
func (h *resident) record(slot int, mayRetain bool) Record {
	r := &h.recs[slot]
	if mayRetain {
		h.retainedBlocks |= 1 << r.block
	}
	return r.record(h.blocks)
}

func (r *rec) record(blocks [][]byte) Record {
	b := blocks[r.block][r.off : r.off+r.bytes : r.off+r.bytes]
	return Record{Flags: r.flags, Priority: r.prio, ExpiryMs: r.expiryMs, Body: b}
}

// reset reinitializes a chunk that no reader has retained. It keeps the block being filled, if any.
func (c *chunk) reset(s *Store) {
	h := c.mem
	var keptBlock []byte
	for i := range h.blocks {
		if i == h.currentBlock {
			keptBlock = h.blocks[i]
		} else {
			s.freeBlock(h, i)
		}
	}
	clear(h.blocks)
	if h.recsAliased {
		h.recs = nil
	}
	s.addExtraDiskBytes(h, -h.extraDiskBytes)
	bytes := int64(cap(h.recs))*recBytes + int64(len(keptBlock))
	s.countChunkMemory(h, bytes-h.bytes)
	if c.file != nil {
		c.file.unref()
	}
	*c = chunk{mem: h}
	*h = resident{
		recs: h.recs[:0], blocks: h.blocks[:0], refs: h.refs[:0], currentBlock: -1,
		bytes: h.bytes, prev: h.prev, next: h.next, chunk: c, queue: h.queue,
	}
	if keptBlock != nil {
		h.blocks, h.currentBlock, h.ownedBlocks = append(h.blocks, keptBlock), 0, 1
	}
}

// ring is a circular list of resident chunks, in insertion order.
type ring struct{ root resident }

func (r *ring) init() { r.root.prev, r.root.next = &r.root, &r.root }

func (r *ring) push(h *resident) {
	h.prev, h.next = r.root.prev, &r.root
	h.prev.next, r.root.prev = h, h
}

// unlink removes a chunk from its ring.
func (h *resident) unlink() {
	h.prev.next, h.next.prev = h.next, h.prev
	h.prev, h.next = nil, nil
}

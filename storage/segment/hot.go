package segment

import "time"

// rec is one message's place. It holds no pointer, so the collector does not
// look at a chunk's records.
type rec struct {
	expiryMs    int64
	off, bytes  uint32
	flags, prio uint8
	block       uint8
	hole        bool   // the slot of a sequence number that was never put
	weight      uint32 // as Sense.Weigh says
}

const (
	// recBytes is the size of a rec.
	recBytes = 24
	// recsMin is for how many there is room at first.
	recsMin = 4
	// recsFew are those of a short queue: up to here room grows by half only.
	recsFew = 32
)

// resident is the part of a chunk that is in memory. What was written is never
// changed, only added to, so that a View needs no more than the lengths.
type resident struct {
	recs   []rec
	blocks [][]byte   // bodies; no block ever moves, or changes its length
	refs   []shareRef // by block, of those that are in a share; it may end early

	putBytes int64 // of all bodies since the chunk began
	current  int   // the block being filled; -1 if there is none
	used     int   // bytes of it

	owned, escaped uint64 // bit i: block i was made here; a reader may have kept some of it

	bytes      int64 // of its own memory, as the store has counted it
	sharedPart int64 // of the shares' memory
	unwritten  int64 // its part of Pager.unwritten
	// reservedUntil is, on the Pager's clock, until when it stays for the reader that waited for it; 0 once it is read.
	reservedUntil time.Duration

	// Its place in one of the store's rings.
	prev, next *resident
	chunk      *chunk
	queue      *queue
	aliased    bool // recs belong to a run
	loaded     bool // it came back from disk, and is counted in Pager.loaded
	backlog    bool // it is in Store.backlog, and counted in Pager.backlog
}

func (h *resident) addRec(s *Store, r rec) {
	if len(h.recs) == cap(h.recs) {
		more := min(cap(h.recs), chunkSlots-cap(h.recs))
		if cap(h.recs) < recsFew {
			more = max(recsMin, cap(h.recs)/2)
		}
		h.recs = append(make([]rec, 0, cap(h.recs)+more), h.recs...)
		if h.aliased {
			more, h.aliased = cap(h.recs), false
		}
		s.account(h, int64(more)*recBytes)
	}
	h.recs = append(h.recs, r)
}

// addBody copies a body and notes its place in r.
func (h *resident) addBody(s *Store, r *rec, body []byte) {
	r.bytes = uint32(len(body))
	h.putBytes += int64(len(body))
	if h.current < 0 || len(h.blocks[h.current])-h.used < len(body) {
		h.current, h.used = len(h.blocks), 0
		h.owned |= 1 << h.current
		grown := min(h.putBytes-int64(len(body)), max(blockBytesShort, h.queue.usage.bytes))
		b := s.free.get(len(body), max(blockBytesMin, 2*len(body), int(grown)))
		h.blocks = append(h.blocks, b)
		s.account(h, int64(len(b)))
	}
	r.block, r.off = uint8(h.current), uint32(h.used)
	h.used += copy(h.blocks[h.current][h.used:], body)
}

// usesShare reports whether some block was not made here.
func (h *resident) usesShare() bool { return h.owned != 1<<len(h.blocks)-1 }

// memory is what the chunk takes, with its part of the shares.
func (h *resident) memory() int64 { return h.bytes + h.sharedPart }

// record shows a message to a reader, who may keep its body or not.
func (h *resident) record(slot int, keep bool) Record {
	r := &h.recs[slot]
	if keep {
		h.escaped |= 1 << r.block
	}
	return r.record(h.blocks)
}

func (r *rec) record(blocks [][]byte) Record {
	b := blocks[r.block][r.off : r.off+r.bytes : r.off+r.bytes]
	return Record{Flags: r.flags, Priority: r.prio, ExpiryMs: r.expiryMs, Body: b}
}

// reset begins a chunk anew that no reader has seen. It keeps its newest
// block, if that is one of ours.
func (c *chunk) reset(s *Store) {
	h := c.mem
	var keep []byte
	for i := range h.blocks {
		if i == h.current {
			keep = h.blocks[i]
		} else {
			s.freeBlock(h, i)
		}
	}
	clear(h.blocks)
	if h.aliased {
		h.recs = nil
	}
	s.addUnwritten(h, -h.unwritten)
	bytes := int64(cap(h.recs))*recBytes + int64(len(keep))
	s.account(h, bytes-h.bytes)
	if c.file != nil {
		c.file.unref()
	}
	*c = chunk{mem: h}
	*h = resident{
		recs: h.recs[:0], blocks: h.blocks[:0], refs: h.refs[:0], current: -1,
		bytes: h.bytes, prev: h.prev, next: h.next, chunk: c, queue: h.queue,
	}
	if keep != nil {
		h.blocks, h.current, h.owned = append(h.blocks, keep), 0, 1
	}
}

// ring is a list of hot chunks in the order in which they were added.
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

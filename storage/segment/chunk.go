package segment

import (
	"fmt"
	"math"
	"slices"
)

const (
	// chunkSlots is the maximum number of sequence numbers that a chunk spans.
	chunkSlots = 1024
	// chunkBytes is the size of bodies at which a chunk is full. Its last body may exceed it.
	chunkBytes = 1 << 20
	// bigBodyBytes is the size from which a body is kept in its log entry rather than copied.
	bigBodyBytes = 64 << 10
	// inPlaceBytes is a threshold for the size of a group's live messages. Above it, a big body is copied if
	// its log entry is much larger than the body.
	inPlaceBytes = 8 << 20
)

// bitmap has a bit for every slot of a chunk.
type bitmap [chunkSlots / 64]uint64

func (b *bitmap) has(slot int) bool { return b[slot>>6]&(1<<(slot&63)) != 0 }
func (b *bitmap) set(slot int)      { b[slot>>6] |= 1 << (slot & 63) }
func (b *bitmap) clear(slot int)    { b[slot>>6] &^= 1 << (slot & 63) }

// usage is the total size of a set of messages.
type usage struct {
	bytes  int64 // as stored
	weight int64 // according to IndexOptions.Weigh
}

func (v *usage) add(w usage) { v.bytes, v.weight = v.bytes+w.bytes, v.weight+w.weight }
func (v *usage) sub(w usage) { v.bytes, v.weight = v.bytes-w.bytes, v.weight-w.weight }

// fraction estimates the usage of n out of total messages, assuming equal sizes.
func (v usage) fraction(n, total int64) usage {
	return usage{v.bytes / total * n, v.weight / total * n}
}

// chunk holds consecutive messages of one queue: in memory, in an extent of a file, or both. Each sequence
// number has a slot, which is live until its message is dropped. Only this struct stays in memory for a
// paged-out chunk.
type chunk struct {
	first     uint64     // slot i is message first+i
	usage     usage      // of the live messages; an estimate if some were dropped while paged out
	mem       *resident  // nil while paged out
	deadSlots *bitmap    // those at or above deadPrefix; nil if there are none
	kept      *keptSlots // nil if no message is kept, or allKept is set
	attrs     *slotAttrs // while paged out; nil if all messages have commonAttrs

	// headExpiryMs is the expiry of the first live message while the chunk is paged out, or expiryUnknown if
	// that message has been dropped since.
	headExpiryMs int64
	// expiries holds, by slot, the expiry times of other messages that were requested while the chunk was
	// paged out. Each is expiryUnknown until the chunk is loaded, and is kept when the chunk is paged out
	// again.
	expiries map[uint16]int64

	file     *file  // nil if it has no extent
	extentAt uint32 // offset in file, in units of extentAlign
	size     uint32 // of the extent

	slots       uint16 // sequence numbers spanned so far
	deadPrefix  uint16 // all slots below are dead
	liveCount   uint16 // number of live messages
	storedCount uint16 // number of messages in the extent

	sealed    bool // accepts no more messages
	writing   bool // the Pager or a snapshot is writing its extent
	hasExpiry bool // at least one message had an expiry
	released  bool
	allKept   bool // the chunk is sealed, and all its live messages are kept

	loadState   loadState
	commonAttrs msgAttrs
}

// loadState is the priority with which a paged-out chunk is requested.
type loadState uint8

const (
	loadNone      loadState = iota
	loadAhead               // a prefetch
	loadRequested           // a caller waits for an expiry time
	loadAwaited             // a reader waits for a body
	loadFailed              // the extent is corrupt
)

const expiryUnknown = math.MinInt64

// accepts reports whether message seq, of n bytes, fits in this chunk of at most maxBytes.
func (c *chunk) accepts(seq uint64, n int, maxBytes int64) bool {
	if c.sealed {
		return false
	}
	mem := c.mem
	if c.slots == 0 {
		return mem.putBytes == 0
	}
	return seq-c.first < chunkSlots && mem.putBytes+int64(n) <= maxBytes && len(mem.blocks) < blocksMax
}

// skipTo makes seq the chunk's next slot.
func (c *chunk) skipTo(s *Store, seq uint64) {
	if c.slots == 0 {
		c.first = seq
	}
	for uint64(c.slots) < seq-c.first { // the skipped messages were settled before the snapshot that is being restored
		c.markDead(int(c.slots))
		c.mem.addRec(s, rec{hole: true})
		c.slots++
	}
}

// unshare copies the block list of an unsealed chunk that a view has captured, so that the chunk can free its
// blocks individually again. The captured blocks are never reused.
func (c *chunk) unshare() {
	if mem := c.mem; !c.sealed && mem.isCaptured() {
		mem.blocks, mem.retainedBlocks = slices.Clone(mem.blocks), mem.retainedBlocks|(1<<len(mem.blocks)-1)
		mem.captures = 0
	}
}

// dropStaleExtent releases the extent that a snapshot wrote for a resident chunk, which has changed since.
func (c *chunk) dropStaleExtent() {
	if c.file != nil {
		c.file.unref()
		c.file = nil
	}
}

func (c *chunk) spans(seq uint64) bool {
	return seq >= c.first && seq-c.first < uint64(c.slots)
}

// isLive reports whether message seq is in the chunk and has not been dropped.
func (c *chunk) isLive(seq uint64) bool {
	return c.spans(seq) && !c.isDead(int(seq-c.first))
}

func (c *chunk) isDead(slot int) bool {
	return slot < int(c.deadPrefix) || c.deadSlots != nil && c.deadSlots.has(slot)
}

// drop removes the live messages in first..last, and returns their usage.
func (c *chunk) drop(s *Store, first, last uint64) (freed usage) {
	if c.slots == 0 {
		return freed
	}
	from, to := 0, int(c.slots)-1
	if first > c.first {
		from = int(min(first-c.first, uint64(c.slots)))
	}
	if last-c.first < uint64(to) {
		to = int(last - c.first)
	}
	c.unshare()
	if from <= int(c.deadPrefix) && to == int(c.slots)-1 { // all remaining messages
		freed = c.usage
		c.liveCount, c.usage, c.deadPrefix = 0, usage{}, c.slots
		return freed
	}
	if c.mem != nil {
		freed = c.dropResident(s, from, to)
	} else {
		freed = c.dropPagedOut(from, to)
	}
	for c.deadSlots != nil && c.deadPrefix < c.slots && c.isDead(int(c.deadPrefix)) {
		c.deadPrefix++
	}
	c.freeLeadingBlocks(s)
	c.usage.sub(freed)
	if v := c.usage; v.bytes < 0 || v.weight < 0 || c.liveCount == 0 && v != (usage{}) {
		panic(fmt.Sprintf("chunk at %d: %d messages, %+v live after a drop of %d..%d", c.first, c.liveCount, v, first, last))
	}
	return freed
}

func (c *chunk) dropResident(s *Store, from, to int) (freed usage) {
	mem := c.mem
	for slot := max(from, int(c.deadPrefix)); slot <= to; slot++ {
		if c.isDead(slot) {
			continue
		}
		r := &mem.recs[slot]
		freed.add(usage{int64(r.bytes), int64(r.weight)})
		c.liveCount--
		if slot == int(c.deadPrefix) {
			c.deadPrefix++
		} else {
			c.markDead(slot)
		}
		if ref := mem.refOf(int(r.block)); ref != nil {
			if ref.liveCount--; ref.liveCount == 0 && !mem.isCaptured() {
				s.freeBlock(mem, int(r.block))
			}
		}
	}
	return freed
}

// dropPagedOut drops messages whose sizes are only on disk, and estimates them by the average. The total over
// the chunk's lifetime is exact.
func (c *chunk) dropPagedOut(from, to int) (freed usage) {
	liveBefore := int64(c.liveCount)
	for slot := max(from, int(c.deadPrefix)); slot <= to; slot++ {
		if !c.isDead(slot) {
			c.liveCount--
			c.markDead(slot)
		}
	}
	if liveBefore == 0 || c.liveCount == 0 {
		return c.usage
	}
	return c.usage.fraction(liveBefore-int64(c.liveCount), liveBefore)
}

func (c *chunk) markDead(slot int) {
	if slot == int(c.deadPrefix) {
		c.deadPrefix++
		c.headExpiryMs = expiryUnknown
		return
	}
	if c.deadSlots == nil {
		c.deadSlots = new(bitmap)
	}
	c.deadSlots.set(slot)
}

// capture returns the chunk's current state, for use by another goroutine. The caller must release it if it
// refers to a file.
func (c *chunk) capture() chunkView {
	v := c.metadataView()
	if c.mem != nil {
		v.recs, v.blocks = c.mem.recs[:c.slots:c.slots], c.mem.blocks
		c.mem.captures++
		return v
	}
	v.retainExtent(c)
	return v
}

// captureForSnapshot is like capture, but prefers an existing extent, and records the chunk for Save.
func (c *chunk) captureForSnapshot() chunkView {
	if c.file == nil {
		v := c.capture()
		v.chunk = c
		return v
	}
	v := c.metadataView()
	v.chunk = c
	v.retainExtent(c)
	return v
}

// metadataView returns a view of the chunk without its messages.
func (c *chunk) metadataView() chunkView {
	v := chunkView{
		first: c.first, slots: int(c.slots), deadPrefix: int(c.deadPrefix), liveCount: c.liveCount,
		usage: c.usage, hasExpiry: c.hasExpiry, commonAttrs: c.commonAttrs, attrs: c.attrs,
	}
	if c.deadSlots != nil {
		d := *c.deadSlots
		v.deadSlots = &d
	}
	return v
}

func (v *chunkView) retainExtent(c *chunk) {
	v.file, v.extentAt, v.size, v.storedCount = c.file, c.extentAt, c.size, c.storedCount
	v.file.ref()
}

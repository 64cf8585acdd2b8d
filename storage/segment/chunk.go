package segment

import (
	"fmt"
	"math"
	"slices"
)

const (
	// chunkSlots is how many sequence numbers a chunk spans at most.
	chunkSlots = 1024
	// chunkBytes of bodies close a chunk; its last body may go beyond.
	chunkBytes = 1 << 20
	// bigBody is the size from which a body is kept in its log entry rather than copied.
	bigBody = 64 << 10
	// inPlaceBytes is how much may live in a group for that to be so.
	inPlaceBytes = 8 << 20
)

// bitmap has a bit for every slot of a chunk.
type bitmap [chunkSlots / 64]uint64

func (b *bitmap) has(slot int) bool { return b[slot>>6]&(1<<(slot&63)) != 0 }
func (b *bitmap) set(slot int)      { b[slot>>6] |= 1 << (slot & 63) }

// usage is how much some messages are.
type usage struct {
	bytes  int64 // as they are kept
	weight int64 // as Sense.Weigh says
}

func (v *usage) add(w usage) { v.bytes, v.weight = v.bytes+w.bytes, v.weight+w.weight }
func (v *usage) sub(w usage) { v.bytes, v.weight = v.bytes-w.bytes, v.weight-w.weight }

// fraction is what some of a number of messages come to, if all are alike.
func (v usage) fraction(n, total int64) usage {
	return usage{v.bytes / total * n, v.weight / total * n}
}

// chunk holds neighbouring messages of one queue: in memory, in an extent of a
// file, or both. These few words are all that stays of one that is paged out.
type chunk struct {
	first uint64     // slot i is message first+i
	usage usage      // of what lives; an estimate if some were dropped while paged out
	mem   *resident  // nil while paged out
	dead  *bitmap    // of the slots above prefix; nil if none of them is dead
	attrs *slotAttrs // of what is paged out; nil if all of it has that in alike

	// headMs is, while the chunk is paged out, when its first live message
	// expires, or headUnknown: those before it have gone since.
	headMs int64
	// expiries has, by slot, the other expiry times that were requested while the chunk was paged
	// out. They are headUnknown until it is read, and stay when it is paged out again.
	expiries map[uint16]int64

	file     *file  // nil if it has no extent
	extentAt uint32 // of the extent in file, in units of extentAlign
	size     uint32 // of the extent

	slots  uint16 // sequence numbers spanned so far
	prefix uint16 // slots below are dead; dead says it of those above
	live   uint16 // messages
	stored uint16 // messages in the extent

	sealed   bool // nothing more is put here
	shared   bool // somebody else reads its blocks: they must not change any more
	writing  bool // its extent is being written, by the Pager or for a snapshot
	expires  bool // some message that was put has an expiry
	released bool // released

	loadState   loadState
	commonAttrs msgAttrs
}

// loadState is whether a chunk is to be read, and for whom.
type loadState uint8

const (
	loadNone      loadState = iota
	loadAhead               // nobody needs it yet
	loadRequested           // somebody waits for it
	loadAwaited             // a reader waits for a body
	loadFailed              // it is damaged
)

// headUnknown is no time that a message expires at.
const headUnknown = math.MinInt64

// canLoad reports whether message seq, of n bytes, belongs in this chunk, which most bytes close.
func (c *chunk) accepts(seq uint64, n int, maxBytes int64) bool {
	if c.sealed {
		return false
	}
	h := c.mem
	if c.slots == 0 {
		return h.putBytes == 0
	}
	return seq-c.first < chunkSlots && h.putBytes+int64(n) <= maxBytes && len(h.blocks) < blocksMax
}

// skipTo makes seq the chunk's next slot.
func (c *chunk) skipTo(s *Store, seq uint64) {
	if c.slots == 0 {
		c.first = seq
	}
	for uint64(c.slots) < seq-c.first { // settled before the snapshot that this comes from
		c.markDead(int(c.slots))
		c.mem.addRec(s, rec{hole: true})
		c.slots++
	}
}

// unshare leaves to its readers what they have captured of a chunk that is still being filled, so
// that its blocks can be freed one by one again. None of those that they have is written to anew.
func (c *chunk) unshare() {
	if h := c.mem; c.shared && !c.sealed {
		h.blocks, h.escaped = slices.Clone(h.blocks), h.escaped|(1<<len(h.blocks)-1)
		c.shared = false
	}
}

// dropStaleExtent lets go of the extent that a snapshot wrote of a chunk in memory, which
// is not what the chunk is any more.
func (c *chunk) dropStaleExtent() {
	if c.file != nil {
		c.file.unref()
		c.file = nil
	}
}

// spans reports whether seq is one of the chunk's slots.
func (c *chunk) spans(seq uint64) bool {
	return seq >= c.first && seq-c.first < uint64(c.slots)
}

// alive reports whether message seq is in the chunk and has not been dropped.
func (c *chunk) alive(seq uint64) bool {
	return c.spans(seq) && !c.isDead(int(seq-c.first))
}

func (c *chunk) isDead(slot int) bool {
	return slot < int(c.prefix) || c.dead != nil && c.dead.has(slot)
}

// drop forgets what lives of first..last and returns how much that was.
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
	if from <= int(c.prefix) && to == int(c.slots)-1 { // all that is left
		freed = c.usage
		c.live, c.usage, c.prefix = 0, usage{}, c.slots
		return freed
	}
	if c.mem != nil {
		freed = c.dropResident(s, from, to)
	} else {
		freed = c.dropPaged(from, to)
	}
	for c.dead != nil && c.prefix < c.slots && c.isDead(int(c.prefix)) {
		c.prefix++
	}
	c.freeLeadingBlocks(s)
	c.usage.sub(freed)
	if v := c.usage; v.bytes < 0 || v.weight < 0 || c.live == 0 && v != (usage{}) {
		panic(fmt.Sprintf("chunk at %d: %d messages, %+v live after a drop of %d..%d", c.first, c.live, v, first, last))
	}
	return freed
}

func (c *chunk) dropResident(s *Store, from, to int) (freed usage) {
	h := c.mem
	for slot := max(from, int(c.prefix)); slot <= to; slot++ {
		if c.isDead(slot) {
			continue
		}
		r := &h.recs[slot]
		freed.add(usage{int64(r.bytes), int64(r.weight)})
		c.live--
		if slot == int(c.prefix) {
			c.prefix++
		} else {
			c.markDead(slot)
		}
		if use := h.refOf(int(r.block)); use != nil {
			if use.live--; use.live == 0 && !c.shared {
				s.freeBlock(h, int(r.block))
			}
		}
	}
	return freed
}

// dropPaged drops messages whose sizes are on disk: it takes them for average
// ones. What all of the chunk frees in the end is exact.
func (c *chunk) dropPaged(from, to int) (freed usage) {
	before := int64(c.live)
	for slot := max(from, int(c.prefix)); slot <= to; slot++ {
		if !c.isDead(slot) {
			c.live--
			c.markDead(slot)
		}
	}
	if before == 0 || c.live == 0 {
		return c.usage
	}
	return c.usage.fraction(before-int64(c.live), before)
}

// markDead marks a slot as dead.
func (c *chunk) markDead(slot int) {
	if slot == int(c.prefix) {
		c.prefix++
		c.headMs = headUnknown
		return
	}
	if c.dead == nil {
		c.dead = new(bitmap)
	}
	c.dead.set(slot)
}

// capture is the chunk as it is now, for another goroutine. It is to be
// released if it refers to a file.
func (c *chunk) capture() chunkView {
	v := c.metadataView()
	if c.mem != nil {
		v.recs, v.blocks = c.mem.recs[:c.slots:c.slots], c.mem.blocks
		c.shared = true
		return v
	}
	v.retainExtent(c)
	return v
}

// captureForSnapshot is capture for a snapshot: what is on disk already need not be
// written, and what is in memory only is remembered to be.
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

// metadataView is what can be told of the chunk without its messages.
func (c *chunk) metadataView() chunkView {
	v := chunkView{
		first: c.first, slots: int(c.slots), prefix: int(c.prefix), live: c.live,
		usage: c.usage, expires: c.expires, commonAttrs: c.commonAttrs, attrs: c.attrs,
	}
	if c.dead != nil {
		d := *c.dead
		v.dead = &d
	}
	return v
}

func (v *chunkView) retainExtent(c *chunk) {
	v.file, v.extentAt, v.size, v.stored = c.file, c.extentAt, c.size, c.stored
	v.file.ref()
}

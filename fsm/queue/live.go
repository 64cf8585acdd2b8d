package queue

import (
	"math/bits"

	"warren/mq"
)

// A queue tracks its live messages in chunks of 1024 seqs. A chunk stores only a count until a message in its
// middle is settled, and then gets a bitmap. Messages settled at the front use no memory. Fifty million
// messages take under a megabyte, and an empty queue about a hundred bytes.
const (
	chunkBits = 10
	chunkSeqs = 1 << chunkBits
	wordSeqs  = 64
)

// bitmap has one bit for each seq of a chunk, which is set if the message is live.
type bitmap [chunkSeqs / wordSeqs]uint64

// chunk covers chunkSeqs consecutive seqs. Without a bitmap, it has no live seq if liveCount is 0; otherwise
// all of its seqs between the queue's front and last seq are live.
type chunk struct {
	bitmap    *bitmap
	liveCount uint16
}

// Queue is one queue of a State.
type Queue struct {
	id        mq.QueueID
	lastSeq   mq.Seq
	highWater mq.Seq
	front     mq.Seq // the first live seq; lastSeq+1 if there is none
	count     uint64
	// chunks[head:] covers front through lastSeq, and is empty if nothing is live. base is the chunk number
	// of chunks[head].
	chunks       []chunk
	head         uint32
	dirty        bool // listed in State.dirty
	deleted      bool
	phase        phase
	base         uint64
	notes        *notes      // nil if there is none
	extra        *extraState // nil for most queues
	stamps       *Stamps     // nil if there is none
	holesDigest  uint64      // digest of the settled seqs between front and lastSeq; see holeDigest
	summedDigest uint64      // this queue's contribution to State.digestSum
	changedIn    uint64      // see changeLog
}

type extraState struct {
	windows []*window // deduplication windows
	attempt uint64    // the latest relocation attempt

	removalCounts *mq.Removals     // removals by reason; nil while all counters are 0
	handovers     *handovers       // nil if there is none
	receipts      []sourceReceipts // tickets of accepted handovers, one element per source group, in order of first arrival
	claims        claims           // deduplication keys of links
	closure       *Closure         // nil while the queue is open
	transactions  transactions     // only a transaction queue has them
	requiredView  uint64           // see RequiredView
	epoch         uint64           // see Epoch
	promotedAt    mq.Seq           // see PredatesPromotion
	rankMarks     []mq.Seq         // see Marks
	kept          *kept            // nil unless the queue keeps removed messages
	index         *Index           // only a compacted queue has one
}

func (q *Queue) ensureExtra() *extraState {
	if q.extra == nil {
		q.extra = &extraState{}
	}
	return q.extra
}

func (q *Queue) ID() mq.QueueID { return q.id }

// Count returns the number of live messages.
func (q *Queue) Count() uint64 { return q.count }

// Last returns the last assigned seq, or 0.
func (q *Queue) Last() mq.Seq { return q.lastSeq }

// Live reports whether seq is in the queue.
func (q *Queue) Live(seq mq.Seq) bool {
	if seq < q.front || seq > q.lastSeq {
		return false
	}
	c := q.chunk(seq)
	if c.bitmap == nil {
		return c.liveCount > 0
	}
	at := seq % chunkSeqs
	return c.bitmap[at/wordSeqs]>>(at%wordSeqs)&1 == 1
}

// Next returns the first live seq at or after from.
func (q *Queue) Next(from mq.Seq) (mq.Seq, bool) {
	seq := max(from, q.front)
	if seq > q.lastSeq {
		return 0, false
	}
	for chunks := q.chunks[q.head+uint32(uint64(seq)>>chunkBits-q.base):]; len(chunks) > 0; chunks = chunks[1:] {
		c := &chunks[0]
		if c.liveCount > 0 && c.bitmap == nil {
			return seq, true
		}
		if c.liveCount > 0 {
			if at, ok := c.bitmap.nextSetBit(uint(seq % chunkSeqs)); ok {
				return seq&^(chunkSeqs-1) | mq.Seq(at), true
			}
		}
		seq = seq&^(chunkSeqs-1) + chunkSeqs
	}
	return 0, false
}

func (b *bitmap) nextSetBit(at uint) (uint, bool) {
	w := at / wordSeqs
	word := b[w] &^ (1<<(at%wordSeqs) - 1)
	for word == 0 {
		if w++; w == uint(len(b)) {
			return 0, false
		}
		word = b[w]
	}
	return w*wordSeqs + uint(bits.TrailingZeros64(word)), true
}

// chunk returns the chunk of a seq between front and lastSeq.
func (q *Queue) chunk(seq mq.Seq) *chunk {
	return &q.chunks[q.head+uint32(uint64(seq)>>chunkBits-q.base)]
}

// push assigns the next seq and marks it live.
func (q *Queue) push(pool *bitmapPool) mq.Seq {
	q.lastSeq++
	seq := q.lastSeq
	number := uint64(seq) >> chunkBits
	if n := uint64(len(q.chunks)) - uint64(q.head); n == 0 {
		q.front, q.base = seq, number
		q.chunks = append(q.chunks, chunk{})
	} else if q.base+n == number {
		// The previous chunk is complete, so an empty one needs no bitmap.
		if prev := &q.chunks[len(q.chunks)-1]; prev.liveCount == 0 && prev.bitmap != nil {
			pool.put(prev.bitmap)
			prev.bitmap = nil
		}
		q.chunks = append(q.chunks, chunk{})
	}
	c := &q.chunks[len(q.chunks)-1]
	if c.bitmap != nil {
		c.bitmap[seq%chunkSeqs/wordSeqs] |= 1 << (seq % wordSeqs)
	}
	c.liveCount++
	q.count++
	return seq
}

// pushUpTo calls push until last is assigned, in time proportional to the number of chunks.
func (q *Queue) pushUpTo(last mq.Seq, pool *bitmapPool) {
	for q.lastSeq < last {
		seq := q.push(pool)
		if c := q.chunk(seq); c.bitmap == nil {
			n := min(last, seq|(chunkSeqs-1)) - seq
			c.liveCount, q.count, q.lastSeq = c.liveCount+uint16(n), q.count+uint64(n), q.lastSeq+n
		}
	}
}

// settle removes the live messages of first..last and records them in fx.
func (q *Queue) settle(first, last mq.Seq, pool *bitmapPool, fx *Effects) {
	first, last = max(first, q.front), min(last, q.lastSeq)
	if first > last || q.count == 0 {
		return
	}
	if q.notes != nil {
		q.forgetNotes(first, last)
	}
	if w := q.window(OwnWindow); w != nil {
		w.forgetRange(first, last)
	}
	if q.HasHandovers() {
		q.forgetHandovers(first, last)
	}
	atFront := first == q.front
	for lo := first; lo <= last; lo = lo&^(chunkSeqs-1) + chunkSeqs {
		hi := min(last, lo|(chunkSeqs-1))
		c := q.chunk(lo)
		if c.liveCount == 0 {
			if atFront {
				q.holesDigest -= q.rangeHoleDigest(lo, hi)
			}
			continue
		}
		if c.bitmap == nil && atFront {
			// All of lo..hi is live, and the front moves past it: no bitmap is needed.
			c.liveCount -= uint16(hi - lo + 1)
			q.count -= uint64(hi - lo + 1)
			fx.addSettled(q.id, lo, hi)
			continue
		}
		if c.bitmap == nil {
			c.bitmap = pool.get()
			c.bitmap.setRange(max(q.front, lo&^(chunkSeqs-1)), min(q.lastSeq, lo|(chunkSeqs-1)))
		}
		// Update the digest: a hole no longer counts once the front passes it, and a removal behind the front
		// creates a hole.
		if atFront {
			q.holesDigest -= q.bitmapHoleDigest(c.bitmap, lo, hi, ^uint64(0))
		} else {
			q.holesDigest += q.bitmapHoleDigest(c.bitmap, lo, hi, 0)
		}
		removed := c.bitmap.remove(q.id, lo, hi, fx)
		c.liveCount -= removed
		q.count -= uint64(removed)
		if c.liveCount == 0 && lo|(chunkSeqs-1) <= q.lastSeq {
			pool.put(c.bitmap)
			c.bitmap = nil
		}
	}
	if q.count == 0 {
		q.releaseChunks(pool)
	} else if atFront {
		q.front, _ = q.Next(last + 1)
		q.holesDigest -= q.rangeHoleDigest(last+1, q.front-1)
		q.trimChunks(pool)
	}
}

// setRange sets the bits of lo..hi, which are in one chunk, in a zero bitmap.
func (b *bitmap) setRange(lo, hi mq.Seq) {
	for seq := lo; seq <= hi; {
		end := min(hi, seq|(wordSeqs-1))
		b[seq%chunkSeqs/wordSeqs] |= mask(seq, end)
		seq = end + 1
	}
}

// remove clears the bits of lo..hi, which are in one chunk, and records the cleared runs in fx.
func (b *bitmap) remove(id mq.QueueID, lo, hi mq.Seq, fx *Effects) (removed uint16) {
	for seq := lo; seq <= hi; {
		end := min(hi, seq|(wordSeqs-1))
		word := &b[seq%chunkSeqs/wordSeqs]
		set := *word & mask(seq, end)
		*word &^= set
		removed += uint16(bits.OnesCount64(set))
		for start := seq &^ (wordSeqs - 1); set != 0; {
			from := bits.TrailingZeros64(set)
			run := bits.TrailingZeros64(^(set >> from))
			fx.addSettled(id, start+mq.Seq(from), start+mq.Seq(from+run-1))
			set &^= (1<<run - 1) << from
		}
		seq = end + 1
	}
	return removed
}

// mask returns the bits of lo..hi, which are in one word.
func mask(lo, hi mq.Seq) uint64 {
	return (^uint64(0) >> (wordSeqs - 1 - (hi - lo))) << (lo % wordSeqs)
}

// releaseChunks frees all chunks. A short slice is kept for the next message.
func (q *Queue) releaseChunks(pool *bitmapPool) {
	for i := range q.chunks[q.head:] {
		pool.put(q.chunks[int(q.head)+i].bitmap)
	}
	const keepCapacity = 4
	if cap(q.chunks) <= keepCapacity {
		clear(q.chunks)
		q.chunks = q.chunks[:0]
	} else {
		q.chunks = nil
	}
	q.head, q.base, q.front, q.holesDigest = 0, 0, q.lastSeq+1, 0
}

// trimChunks frees the chunks before front.
func (q *Queue) trimChunks(pool *bitmapPool) {
	for number := uint64(q.front) >> chunkBits; q.base < number; q.base++ {
		c := &q.chunks[q.head]
		pool.put(c.bitmap)
		*c = chunk{}
		q.head++
	}
	n := len(q.chunks) - int(q.head)
	if int(q.head) < n {
		return
	}
	if cap(q.chunks) > 64 && n < cap(q.chunks)/4 {
		q.chunks = append(make([]chunk, 0, 2*n), q.chunks[q.head:]...)
	} else {
		copy(q.chunks, q.chunks[q.head:])
		clear(q.chunks[n:])
		q.chunks = q.chunks[:n]
	}
	q.head = 0
}

// bitmapPool holds unused bitmaps, so that out-of-order settlement does not allocate.
type bitmapPool struct{ free []*bitmap }

const bitmapPoolMax = 64

func (s *bitmapPool) get() *bitmap {
	n := len(s.free)
	if n == 0 {
		return new(bitmap)
	}
	b := s.free[n-1]
	s.free = s.free[:n-1]
	return b
}

func (s *bitmapPool) put(b *bitmap) {
	if b != nil && len(s.free) < bitmapPoolMax {
		*b = bitmap{}
		s.free = append(s.free, b)
	}
}

package queue

import (
	"encoding/binary"

	"warren/internal/fields"
	"warren/mq"
)

// This file encodes and restores one queue. snapshot.go describes the format.

// versionWithoutTurns is the snapshot version of most images. It lacks the turns of handovers and the marks by rank,
// which are local to a cluster, and the kept messages.
const versionWithoutTurns = 18

// appendInVersion appends a queue in snapshotVersion or versionWithoutTurns. It begins with:
//
//	uvarint id | uvarint last seq | uvarint high water | uvarint live
//	and, if any is live: uvarint front | runs of chunks, which cover front through the last seq
//	run: uvarint n<<2 | kind, and for each of n bitmaps 16 x u64 little endian
func (q *Queue) appendInVersion(dst []byte, version byte) []byte {
	dst = q.appendWindows(q.appendNotes(q.appendTo(dst)))
	dst = q.appendReceipts(q.appendRemovalCounts(dst))
	dst = q.appendTransactions(q.appendClaims(q.appendHandovers(dst, version)))
	dst = binary.AppendUvarint(dst, q.RequiredView())
	dst = binary.AppendUvarint(dst, q.Epoch())
	dst = binary.AppendUvarint(dst, uint64(q.promotedAt()))
	dst = fields.Encode(dst, new(q.Stamps()).Layout)
	if version == snapshotVersion {
		dst = q.appendKept(q.Marks().appendRanks(dst))
	}
	return fields.AppendBool(dst, q.isCompacted()) // the caller adds the index
}

// restoreQueueInVersion reads a queue in any snapshot version.
func restoreQueueInVersion(b []byte, version byte, indexing keyIndexing) (q *Queue, rest []byte, err error) {
	q = &Queue{}
	if b, err = q.restore(b); err != nil {
		return nil, nil, err
	}

	if version == snapshotVersion || version == versionWithoutTurns {
		b = q.restoreDetails(b, version, indexing)
	} else {
		b = q.restoreOlderDetails(b, version, indexing)
	}
	if b == nil {
		return nil, nil, errSnapshot
	}

	q.recomputeDigest()
	return q, b, nil
}

// restoreDetails reads what appendInVersion writes after the live messages. Like each of its steps, it returns nil if b
// is nil or malformed.
func (q *Queue) restoreDetails(b []byte, version byte, indexing keyIndexing) []byte {
	const hasTerms = true
	b = q.restoreWindows(q.restoreNotes(b, noteBits), hasTerms, indexing)
	b = q.restoreReceipts(q.restoreRemovalCounts(b))
	b = q.restoreTransactions(q.restoreClaims(q.restoreHandovers(b, version)))
	b = q.restoreEpoch(q.restoreRequiredView(b))
	b = q.restoreStamps(q.restorePromotion(b))
	if version == snapshotVersion {
		b = q.restoreKept(q.restoreRankMarks(b))
	}
	return q.restoreIndex(b)
}

func (q *Queue) appendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(q.id))
	dst = binary.AppendUvarint(dst, uint64(q.lastSeq))
	dst = binary.AppendUvarint(dst, uint64(q.highWater))
	dst = binary.AppendUvarint(dst, q.count)
	if q.count == 0 {
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(q.front))
	chunks := q.chunks[q.head:]
	for i := 0; i < len(chunks); {
		kind, n := q.runKind(chunks, i), 1
		for i+n < len(chunks) && q.runKind(chunks, i+n) == kind {
			n++
		}
		dst = binary.AppendUvarint(dst, uint64(n)<<2|kind)
		if kind == runBitmap {
			for _, c := range chunks[i : i+n] {
				for _, w := range c.bitmap {
					dst = binary.LittleEndian.AppendUint64(dst, w)
				}
			}
		}
		i += n
	}
	return dst
}

// runKind classifies chunk i by its contents, not its representation: a chunk with a bitmap may be full.
func (q *Queue) runKind(chunks []chunk, i int) uint64 {
	first := mq.Seq(q.base+uint64(i)) << chunkBits
	switch c := &chunks[i]; {
	case c.liveCount == 0:
		return runEmpty
	case c.bitmap == nil, uint64(c.liveCount) == uint64(min(q.lastSeq, first|(chunkSeqs-1))-max(q.front, first)+1):
		return runFull
	}
	return runBitmap
}

func (q *Queue) restore(b []byte) ([]byte, error) {
	id, b := uvarint(b)
	last, b := uvarint(b)
	highWater, b := uvarint(b)
	count, b := uvarint(b)
	if b == nil || last > seqMax || count > last {
		return nil, errSnapshot
	}
	q.id, q.lastSeq, q.highWater, q.count = mq.QueueID(id), mq.Seq(last), mq.Seq(highWater), count
	q.front = q.lastSeq + 1
	if count == 0 {
		return b, nil
	}
	front, b := uvarint(b)
	if b == nil || front == 0 || front > last {
		return nil, errSnapshot
	}
	q.front, q.base = mq.Seq(front), front>>chunkBits
	chunksLeft := last>>chunkBits - q.base + 1
	if chunksLeft > chunksMax {
		return nil, errSnapshot
	}
	for chunksLeft > 0 {
		var run uint64
		run, b = uvarint(b)
		n := run >> 2
		if b == nil || n == 0 || n > chunksLeft || run&3 > runBitmap || run&3 == runBitmap && n > uint64(len(b))/(chunkSeqs/8) {
			return nil, errSnapshot
		}
		chunksLeft -= n
		b = q.restoreRun(n, run&3, b)
	}
	return b, q.checkRestored()
}

func (q *Queue) restoreRun(n, kind uint64, b []byte) []byte {
	for range n {
		var c chunk
		first := mq.Seq(q.base+uint64(len(q.chunks))) << chunkBits
		switch kind {
		case runFull:
			c.liveCount = uint16(min(q.lastSeq, first|(chunkSeqs-1)) - max(q.front, first) + 1)
		case runBitmap:
			c.bitmap = new(bitmap)
			for w := range c.bitmap {
				c.bitmap[w] = binary.LittleEndian.Uint64(b[w*8:])
			}
			b = b[chunkSeqs/8:]
			validBits := bitmap{}
			validBits.setRange(max(q.front, first), min(q.lastSeq, first|(chunkSeqs-1)))
			c.liveCount = c.bitmap.countWithin(&validBits)
		case runEmpty:
			if first|(chunkSeqs-1) > q.lastSeq {
				c.bitmap = new(bitmap) // without a bitmap, the next push would make the chunk's settled seqs live
			}
		}
		q.chunks = append(q.chunks, c)
	}
	return b
}

// countWithin returns the number of set bits, or 0 if b is not a subset of validBits.
func (b *bitmap) countWithin(validBits *bitmap) (n uint16) {
	for w := range b {
		if b[w]&^validBits[w] != 0 {
			return 0
		}
		for set := b[w]; set != 0; set &= set - 1 {
			n++
		}
	}
	return n
}

// checkRestored checks that the chunks agree with the queue's count and front.
func (q *Queue) checkRestored() error {
	var count uint64
	for i := range q.chunks {
		c := &q.chunks[i]
		count += uint64(c.liveCount)
		if c.bitmap != nil && (c.liveCount == 0) != (*c.bitmap == bitmap{}) {
			return errSnapshot
		}
	}
	if count != q.count || !q.Live(q.front) {
		return errSnapshot
	}
	return nil
}

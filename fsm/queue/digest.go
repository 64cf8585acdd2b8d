package queue

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"

	"warren/mq"
)

// A digest is an 8-byte hash of the state. Replicas that applied the same entries compare their digests to
// detect divergence. The digest depends only on the state, not on how the state was reached. Restoring a
// snapshot of any version yields the digest of the replica that wrote it, so snapshots need not store the
// digest.
//
// The digest is maintained incrementally. It does not hash each live message. Instead it covers the first
// live seq (the front), the last seq, and the settled seqs between them (the holes). Settling messages from
// the front therefore has no per-message cost.

// DigestVersion identifies the digest's definition and changes with it. Digests of different versions must
// not be compared.
const DigestVersion = 1

// The seeds separate the digests of different kinds of object.
const (
	seedQueue  = 0xA0761D6478BD642F
	seedNode   = 0xE7037ED1A0B428DB
	seedHole   = 0x8EBC6AF09C88C6E3 // odd, because it is a multiplier
	seedNote   = 0x589965CC75374CC3
	seedWindow = 0x1D8E4E27C47D124F
)

// dirtyCapacityMax is the largest capacity of State.dirty that is kept for reuse.
const dirtyCapacityMax = 1 << 12

// mix hashes v into h. It is not cryptographic: it detects faults, not tampering.
func mix(h, v uint64) uint64 {
	h = (h ^ v) * 0x9E3779B97F4A7C15
	h ^= h >> 32
	h *= 0xD6E8FEB86659FD93
	return h ^ h>>32
}

// Digest returns the digest of the state. Its cost is proportional to the changes since the last call plus
// the number of nodes.
func (s *State) Digest() uint64 {
	for _, q := range s.dirty {
		q.dirty = false
		if !q.deleted {
			d := q.digest()
			s.digestSum += d - q.summedDigest
			q.summedDigest = d
		}
	}
	clear(s.dirty)
	if s.dirty = s.dirty[:0]; cap(s.dirty) > dirtyCapacityMax {
		s.dirty = nil
	}
	d := s.digestSum
	for i := range s.nodes {
		d += s.nodes[i].digest()
	}
	for i := range s.moves {
		d += s.moves[i].digest()
	}
	if s.countsRemovals {
		d += mix(mix(seedNode, s.sourceID), uint64(s.lastTicket))
	}
	if s.mirror != nil {
		d += s.mirror.digest()
	}
	if !s.lineage.IsEmpty() {
		position := s.lineage.Position()
		d += mix(position.Branch, position.Length)
	}
	if len(s.terms) > 0 {
		d += s.dependenciesDigest()
	}
	for _, id := range s.tombstones {
		d = mix(d, uint64(id))
	}
	return d
}

// markDirty must be called before every change to a queue.
func (s *State) markDirty(q *Queue) {
	q.changedIn, s.changes.latest = s.changes.generation, s.changes.generation
	if !q.dirty {
		q.dirty = true
		s.dirty = append(s.dirty, q)
	}
}

// mutableQueue returns a queue for modification, or nil if it does not exist or is not resident.
func (s *State) mutableQueue(id mq.QueueID) *Queue {
	q := s.Queue(id)
	if q == nil || q.phase != phaseResident {
		return nil
	}

	if id.IsRecallQueue() { // it is part of another queue's state
		s.markDirty(s.byID[id.Source()])
	} else {
		s.markDirty(q)
	}
	return q
}

func (n *homeNode) digest() uint64 {
	h := mix(mix(mix(seedNode, uint64(n.number)), uint64(n.incarnation)), n.lastBatch)
	for i := range n.refusedBatches {
		h = mix(h, n.refusedBatches[i].sum)
	}
	if buf := n.partialMessage; buf != nil {
		h = mix(mix(mix(h, buf.total), uint64(len(buf.bytes))), uint64(buf.sum))
	}
	return h
}

// digest returns the batch's contribution to its node's digest.
func (r *refusedBatch) digest() uint64 {
	h := mix(seedNode, r.seq)
	if len(r.outcomes) > 0 {
		h = mix(h, uint64(crc32.Checksum(r.outcomes, castagnoli)))
	}
	for _, run := range r.spans {
		h = mix(h, uint64(run.First)<<32|uint64(run.Last))
		if run.Result != Unspecified {
			h = mix(mix(h, uint64(run.Queue)), uint64(run.Result))
		}
	}
	return h
}

func (q *Queue) digest() uint64 {
	h := mix(mix(mix(seedQueue, uint64(q.id)), uint64(q.lastSeq)), uint64(q.highWater))
	h = mix(mix(mix(h, uint64(q.front)), q.count), q.holesDigest)
	if q.notes != nil {
		h = mix(h, q.notes.sum)
	}
	for _, w := range q.windows() {
		h = mix(h, w.digest())
	}
	for _, r := range q.Stamps() {
		h = mix(mix(mix(h, uint64(r.First)), uint64(r.Last)), uint64(r.Stamp))
	}
	if q.wasRelocated() {
		h = mix(mix(h, q.Attempt()), uint64(q.phase))
	}
	if q.extra != nil {
		h = q.extra.digest(h)
	}
	return h
}

func (r *extraState) digest(h uint64) uint64 {
	if r.removalCounts != nil && *r.removalCounts != (mq.Removals{}) {
		for reason, n := range r.removalCounts {
			if n > 0 || mq.Removal(reason) < mq.DestinationFull { // the later reasons have not changed the digests of states without them
				h = mix(h, n)
			}
		}
	}
	if r.epoch != 0 {
		h = mix(mix(h, r.epoch), 1)
	}
	if r.promotedAt != 0 {
		h = mix(mix(h, uint64(r.promotedAt)), 2)
	}
	for _, mark := range r.rankMarks {
		h = mix(h, uint64(mark))
	}
	if r.requiredView != 0 {
		h = mix(h, r.requiredView)
	}
	if r.index != nil {
		h = mix(mix(h, r.index.sum), r.index.garbage)
	}
	if r.kept != nil {
		h = r.kept.digest(h)
	}
	if r.closure != nil {
		h = mix(h, r.closure.digest())
	}
	if r.handovers != nil {
		h = mix(h, r.handovers.sum)
	}
	for _, t := range r.transactions.sorted {
		h = mix(h, t.digest())
	}
	for i := range r.receipts {
		h = mix(h, r.receipts[i].digest())
	}
	for _, w := range r.claims.windows {
		h = mix(h, w.digest())
	}
	return h
}

// holeDigest returns the contribution to Queue.holesDigest of the seqs in set, a bitmap of the 64 seqs from
// word*64. It is additive, so the order in which holes appear does not matter. Each 64-bit factor multiplies
// only 32 bits of the set, so that the high bits of two words cannot cancel out.
func (q *Queue) holeDigest(word, set uint64) (sum uint64) {
	salt := uint64(q.id) * seedHole
	if low := set & (1<<32 - 1); low != 0 {
		sum = low * mix(salt, 2*word)
	}
	if high := set >> 32; high != 0 {
		sum += high * mix(salt, 2*word+1)
	}
	return sum
}

// rangeHoleDigest returns the holeDigest of all seqs in lo..hi. The range may be empty.
func (q *Queue) rangeHoleDigest(lo, hi mq.Seq) (sum uint64) {
	for seq := lo; seq <= hi; {
		end := min(hi, seq|(wordSeqs-1))
		sum += q.holeDigest(uint64(seq)/wordSeqs, mask(seq, end))
		seq = end + 1
	}
	return sum
}

// bitmapHoleDigest returns the holeDigest of the seqs in lo..hi whose bit in b is set. If flip is all ones,
// it uses the seqs whose bit is clear instead. The range must be within b's chunk.
func (q *Queue) bitmapHoleDigest(b *bitmap, lo, hi mq.Seq, flip uint64) (sum uint64) {
	for seq := lo; seq <= hi; {
		end := min(hi, seq|(wordSeqs-1))
		sum += q.holeDigest(uint64(seq)/wordSeqs, (b[seq%chunkSeqs/wordSeqs]^flip)&mask(seq, end))
		seq = end + 1
	}
	return sum
}

// computeHoles recomputes Queue.holesDigest and the number of live messages.
func (q *Queue) computeHoles() (holes, live uint64) {
	for i, c := range q.chunks[q.head:] {
		first := mq.Seq(q.base+uint64(i)) << chunkBits
		lo, hi := max(q.front, first), min(q.lastSeq, first|(chunkSeqs-1))
		switch {
		case c.bitmap != nil:
			for _, w := range c.bitmap {
				live += uint64(bits.OnesCount64(w))
			}
			holes += q.bitmapHoleDigest(c.bitmap, lo, hi, ^uint64(0))
		case c.liveCount == 0:
			holes += q.rangeHoleDigest(lo, hi)
		default:
			live += uint64(hi-lo) + 1
		}
	}
	return holes, live
}

// noteDigest returns a note's contribution to notes.sum.
func noteDigest(seq mq.Seq, n Note, dueMs int64) uint64 {
	h := mix(mix(seedNote, uint64(seq)), uint64(n.Failed)<<32|uint64(n.Acquired))
	if n.Progress != 0 {
		h = mix(h, 1+uint64(n.Progress))
	}
	if n.Buried {
		h = mix(h, 1)
	}
	return mix(h, uint64(dueMs))
}

// noteDigestOf returns the noteDigest of a message, or 0 if it has no note.
func (q *Queue) noteDigestOf(seq mq.Seq) uint64 {
	c, k := q.findNote(seq)
	if c == nil {
		return 0
	}
	return c.digest(k)
}

func (c *noteChunk) digest(k int) uint64 {
	due := int64(0)
	if c.dueTimes != nil {
		due = c.dueTimes[k]
	}
	return mixAnnotations(noteDigest(mq.Seq(c.number)<<chunkBits|mq.Seq(c.notes[k].offset), c.notes[k].Note, due), c.annotationsAt(k))
}

func (q *Queue) computeNoteSum() (sum uint64) {
	for i := range q.notes.chunks {
		c := &q.notes.chunks[i]
		for k := range c.notes {
			sum += c.digest(k)
		}
	}
	return sum
}

// digest returns the key's contribution to window.sum.
func (k *keyEntry) digest() uint64 {
	h := mix(seedWindow, binary.LittleEndian.Uint64(k.key[:]))
	h = mix(h, binary.LittleEndian.Uint64(k.key[KeyBytes/2:]))
	return mix(mix(h, uint64(k.expiresMs)), uint64(k.seq))
}

// digest covers the set of keys and which one is first. The first key is evicted next, so a difference in
// order is detected before it has an effect.
func (w *window) digest() uint64 {
	h := mix(mix(mix(mix(seedWindow, w.id), w.term), uint64(w.keyCount())), w.sum)
	if len(w.entries) > 0 {
		h = mix(h, w.entries[0].digest())
	}
	return h
}

func (w *window) computeKeySum() (sum uint64) {
	for i := range w.entries {
		if !w.entries[i].forgotten {
			sum += w.entries[i].digest()
		}
	}
	return sum
}

// recomputeDigest recomputes the queue's incremental sums and its digest.
func (q *Queue) recomputeDigest() {
	q.holesDigest, _ = q.computeHoles()
	if q.notes != nil {
		q.notes.sum = q.computeNoteSum()
	}
	for _, w := range q.windows() {
		w.sum = w.computeKeySum()
	}
	q.summedDigest = q.digest()
}

// Audit checks the incremental sums against the state. An error means memory corruption or a bug in Apply,
// and the state must not be written to a snapshot. It takes about as long as Capture.
func (s *State) Audit() error {
	for _, q := range s.sortedQueues {
		if part := s.findInconsistentPart(q); part != "" {
			return fmt.Errorf("%s of queue %d are not what the log has made of them", part, q.id)
		}
	}
	for _, m := range s.moves {
		if q := s.byID[m.queue]; q == nil || !q.Live(m.seq) {
			return fmt.Errorf("message %d of queue %d is on its way, and not there", m.seq, m.queue)
		}
	}
	for i := range s.nodes {
		for k := range s.nodes[i].refusedBatches {
			if r := &s.nodes[i].refusedBatches[k]; r.digest() != r.sum {
				return fmt.Errorf("refusals of node %d are not what the log has made of them", s.nodes[i].number)
			}
		}
	}
	return nil
}

// findInconsistentPart returns the name of the inconsistent part of the queue, or "".
func (s *State) findInconsistentPart(q *Queue) string {
	if holes, live := q.computeHoles(); holes != q.holesDigest || live != q.count {
		return "messages"
	}
	if q.notes != nil && q.notes.sum != q.computeNoteSum() {
		return "notes"
	}
	for _, w := range q.windows() {
		if w.sum != w.computeKeySum() {
			return "keys"
		}
	}
	for _, w := range q.claimWindows() {
		if w.currentKeys.sum != w.currentKeys.computeKeySum() || w.earlierKeys.sum != w.earlierKeys.computeKeySum() {
			return "claims"
		}
	}
	sum := uint64(0)
	for h := range q.Handovers() {
		sum += h.digest()
	}
	if q.HasHandovers() && sum != q.extra.handovers.sum {
		return "handovers"
	}
	if q.HasKept() && !q.extra.kept.isConsistent() {
		return "kept messages"
	}
	if !q.hasConsistentIndex() && s.FirstUncommitted(q.id) == 0 {
		return "entries"
	}
	if !q.dirty && q.summedDigest != q.digest() {
		return "counters"
	}
	return ""
}

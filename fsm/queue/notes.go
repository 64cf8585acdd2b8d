package queue

import (
	"cmp"
	"encoding/binary"
	"slices"

	"warren/mq"
)

// noteEntry is a Note with its position in a chunk.
type noteEntry struct {
	offset uint16 // seq modulo chunkSeqs
	Note
}

// Note is extra replicated state that only few live messages have. It is removed with the message.
type Note struct {
	Buried           bool   // the message was refused, and is enqueued only to be dead-lettered
	Progress         uint8  // see mq.Settlement.Note
	Failed, Acquired uint32 // failed deliveries, and all deliveries that ended in a return
}

// noteChunk holds the notes of one chunk in seq order, which bounds the cost of an insertion.
type noteChunk struct {
	number      uint64
	notes       []noteEntry
	dueTimes    []int64  // parallel to notes; nil until a note has a due time
	annotations []string // parallel to notes; nil until a note has annotations
}

// notes holds a queue's notes, sorted by chunk number. No chunk is empty.
type notes struct {
	chunks           []noteChunk
	sum              uint64 // sum of the notes' digests
	annotationsBytes int    // sum of AnnotationsCost
}

// find returns the index of a chunk, or the index at which to insert it.
func (t *notes) find(number uint64) (int, bool) {
	if n := len(t.chunks); n == 0 || t.chunks[n-1].number < number {
		return n, false
	}
	return slices.BinarySearchFunc(t.chunks, number, func(c noteChunk, number uint64) int { return cmp.Compare(c.number, number) })
}

// find returns the index of the first note whose offset is at least at, and whether that offset equals at.
func (c *noteChunk) find(at uint16) (int, bool) {
	return slices.BinarySearchFunc(c.notes, at, func(n noteEntry, at uint16) int { return cmp.Compare(n.offset, at) })
}

// ensureNote returns the note of a live message, creating it if necessary.
func (q *Queue) ensureNote(seq mq.Seq) *Note {
	if q.notes == nil {
		q.notes = &notes{}
	}
	number, at := uint64(seq)>>chunkBits, uint16(seq%chunkSeqs)
	i, found := q.notes.find(number)
	if !found {
		q.notes.chunks = slices.Insert(q.notes.chunks, i, noteChunk{number: number})
	}
	c := &q.notes.chunks[i]
	k, found := c.find(at)
	if !found {
		c.notes = slices.Insert(c.notes, k, noteEntry{offset: at})
		if c.dueTimes != nil {
			c.dueTimes = slices.Insert(c.dueTimes, k, 0)
		}
		if c.annotations != nil {
			c.annotations = slices.Insert(c.annotations, k, "")
		}
	}
	return &c.notes[k].Note
}

// Note returns the note of a message, or the zero Note if it has none.
func (q *Queue) Note(seq mq.Seq) Note {
	if c, k := q.findNote(seq); c != nil {
		return c.notes[k].Note
	}
	return Note{}
}

// findNote returns the chunk and index of a message's note, or nil.
func (q *Queue) findNote(seq mq.Seq) (c *noteChunk, k int) {
	if q.notes == nil {
		return nil, 0
	}
	if i, found := q.notes.find(uint64(seq) >> chunkBits); found {
		c := &q.notes.chunks[i]
		if k, found := c.find(uint16(seq % chunkSeqs)); found {
			return c, k
		}
	}
	return nil, 0
}

// HasNotes reports whether any message has a note.
func (q *Queue) HasNotes() bool { return q.notes != nil }

// countReturn records the return of a live message. Counts never decrease, so it is idempotent.
func (q *Queue) countReturn(r Returned, withDueTime bool, fx *Effects) {
	if !q.Live(r.Seq) {
		return
	}
	oldDigest := q.noteDigestOf(r.Seq)
	n := q.ensureNote(r.Seq)
	if withDueTime {
		q.mergeDueTime(r.Seq, r.DueMs, n.Acquired, r.Acquired)
	}
	n.Failed, n.Acquired = max(n.Failed, r.Failed), max(n.Acquired, r.Acquired)
	q.notes.sum += q.noteDigestOf(r.Seq) - oldDigest
	fx.Returned = append(fx.Returned, Returned{q.id, r.Seq, n.Failed, n.Acquired, q.DueTime(r.Seq)})
}

// markBuried sets Note.Buried for a message that has no note yet.
func (q *Queue) markBuried(seq mq.Seq) {
	q.ensureNote(seq).Buried = true
	q.notes.sum += q.noteDigestOf(seq)
}

// forgetNotes drops the notes of first..last.
func (q *Queue) forgetNotes(first, last mq.Seq) {
	t := q.notes
	from, _ := t.find(uint64(first) >> chunkBits)
	to := from
	for ; to < len(t.chunks) && t.chunks[to].number <= uint64(last)>>chunkBits; to++ {
		c := &t.chunks[to]
		start := mq.Seq(c.number) << chunkBits
		lo, hi := 0, len(c.notes)
		if first > start {
			lo, _ = c.find(uint16(first - start))
		}
		if last-start < chunkSeqs-1 {
			hi, _ = c.find(uint16(last-start) + 1)
		}
		for k := lo; k < hi; k++ {
			t.sum -= c.digest(k)
		}
		t.forgetAnnotations(c, lo, hi)
		c.notes = slices.Delete(c.notes, lo, hi)
		if c.dueTimes != nil {
			c.dueTimes = slices.Delete(c.dueTimes, lo, hi)
		}
	}
	kept := slices.DeleteFunc(t.chunks[from:to], func(c noteChunk) bool { return len(c.notes) == 0 })
	t.chunks = slices.Delete(t.chunks, from+len(kept), to)
	if len(t.chunks) == 0 {
		q.notes = nil
	}
}

// EachNote calls f with every note, in the order of seqs.
func (q *Queue) EachNote(f func(seq mq.Seq, n Note)) {
	q.eachNote(func(seq mq.Seq, n Note, _ int64) { f(seq, n) })
}

// eachNote calls f with every note and its due time, in the order of seqs.
func (q *Queue) eachNote(f func(seq mq.Seq, n Note, dueMs int64)) {
	if q.notes == nil {
		return
	}
	for i := range q.notes.chunks {
		c := &q.notes.chunks[i]
		for k := range c.notes {
			due := int64(0)
			if c.dueTimes != nil {
				due = c.dueTimes[k]
			}
			f(mq.Seq(c.number)<<chunkBits|mq.Seq(c.notes[k].offset), c.notes[k].Note, due)
		}
	}
}

// Flags for the fields of a note in a snapshot.
const (
	noteBuried      = 1
	noteCounts      = 2
	noteDue         = 4                             // since snapshotVersionDue
	noteAnnotations = 8                             // since snapshotVersionAnnotations
	noteProgress    = mq.NoteMax * noteProgressUnit // since snapshotVersionEpochs

	noteProgressUnit = 16
)

// appendNotes appends the notes of a queue:
//
//	uvarint notes, each: uvarint distance from the one before | uvarint bits
//	                     and, with noteCounts: uvarint failed | uvarint acquired
//	                     and, with noteDue: uvarint due time
//	                     and, with noteAnnotations: uvarint len | annotations
func (q *Queue) appendNotes(dst []byte) []byte {
	n := 0
	q.EachNote(func(mq.Seq, Note) { n++ })
	dst = binary.AppendUvarint(dst, uint64(n))
	prev := mq.Seq(0)
	q.eachNote(func(seq mq.Seq, n Note, due int64) {
		bits := uint64(n.Progress) * noteProgressUnit
		if n.Buried {
			bits |= noteBuried
		}
		if n.Failed|n.Acquired != 0 {
			bits |= noteCounts
		}
		if due != 0 {
			bits |= noteDue
		}
		annotations := q.Annotations(seq)
		if annotations != "" {
			bits |= noteAnnotations
		}
		dst = binary.AppendUvarint(dst, uint64(seq-prev))
		dst = binary.AppendUvarint(dst, bits)
		if bits&noteCounts != 0 {
			dst = binary.AppendUvarint(dst, uint64(n.Failed))
			dst = binary.AppendUvarint(dst, uint64(n.Acquired))
		}
		if due != 0 {
			dst = binary.AppendUvarint(dst, uint64(due))
		}
		if annotations != "" {
			dst = appendAnnotations(dst, annotations)
		}
		prev = seq
	})
	return dst
}

// noteBits are all the flags of an encoded note.
const noteBits = noteBuried | noteCounts | noteDue | noteAnnotations | noteProgress

// restoreNotes reads the output of appendNotes. It returns nil if b is malformed.
func (q *Queue) restoreNotes(b []byte, knownBits uint64) []byte {
	n, b := uvarint(b)
	seq := mq.Seq(0)
	for range n {
		var distance, bits uint64
		distance, b = uvarint(b)
		bits, b = uvarint(b)
		if b == nil || distance == 0 || distance > uint64(q.lastSeq-seq) || bits == 0 || bits > knownBits {
			return nil
		}
		seq += mq.Seq(distance)
		if !q.Live(seq) {
			return nil
		}
		if b = q.restoreNote(seq, bits, b); b == nil {
			return nil
		}
	}
	return b
}

// restoreNote reads the fields that the flags in bits select into the note of seq. It returns nil if b is
// malformed.
func (q *Queue) restoreNote(seq mq.Seq, bits uint64, b []byte) (rest []byte) {
	n := q.ensureNote(seq)
	n.Buried, n.Progress = bits&noteBuried != 0, uint8(bits&noteProgress/noteProgressUnit)
	if bits&noteCounts != 0 {
		if n.Failed, n.Acquired, b = parseCounts(b); n.Failed|n.Acquired == 0 {
			return nil
		}
	}
	if bits&noteDue != 0 {
		var due int64
		if due, b = parseDueTime(b); due == 0 {
			return nil
		}
		q.setDueTime(seq, due)
	}
	if bits&noteAnnotations != 0 {
		var annotations []byte
		annotations, b = parseAnnotations(b)
		q.setAnnotations(seq, string(annotations))
	}
	return b
}

// parseCounts decodes the two return counts. rest is nil if b is malformed.
func parseCounts(b []byte) (failed, acquired uint32, rest []byte) {
	f, b := uvarint(b)
	a, b := uvarint(b)
	if b == nil || f > 1<<32-1 || a > 1<<32-1 {
		return 0, 0, nil
	}
	return uint32(f), uint32(a), b
}

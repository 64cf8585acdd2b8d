package queue

import (
	"cmp"
	"hash/crc32"
	"iter"
	"strings"

	"warren/internal/cow"
	"warren/internal/fields"
	"warren/mq"
)

// Limits on an Entry.
const (
	EntryKeyBytesMax = 1 << 17
	// HeaderBytesMax is small, because the outcomes of recent batches repeat headers.
	HeaderBytesMax = 256
)

// entryOverhead approximates the cost of an entry or a seq, in addition to its bytes.
const entryOverhead = 64

// entryMemoryBytes is the memory of an entry, in addition to its key and header.
const entryMemoryBytes = 160

// garbageMin is the least garbage for which a compacted queue is rewritten.
const garbageMin = 4 << 20

// Entry is the value of one key of a compacted queue.
type Entry struct {
	Key string
	// Version is the seq of the write that last changed the entry, or 0 if the key is absent. It increases with each
	// write to the queue, also after a deletion.
	Version uint64
	Header  string // kept in memory, and reported by the next write
	DueMs   int64  // orders the entry in Index.DueBy; 0 means never
	// Content is the key's message. It is nil if there is none, or if it was not requested. The state never holds it.
	Content      mq.Content
	ContentBytes int
	// HandedOver is the latest message that was handed over from the key since it was last absent, or 0.
	HandedOver mq.Seq

	seq mq.Seq // of the message; 0 if there is none
}

// Seq returns the seq of the message of an entry from an Index, or 0 if it has none.
func (e *Entry) Seq() mq.Seq { return e.seq }

// MemoryBytes estimates the memory of an entry in an Index, with the record of its message. e may be nil.
func (e *Entry) MemoryBytes() int64 {
	if e == nil {
		return 0
	}
	return int64(entryMemoryBytes + len(e.Key) + len(e.Header))
}

// size returns the entry's contribution to Index.Bytes. e may be nil.
func (e *Entry) size() uint64 {
	if e == nil {
		return 0
	}
	return uint64(entryOverhead + len(e.Key) + len(e.Header) + e.ContentBytes)
}

// AppendTo appends the entry without its content.
func (e *Entry) AppendTo(dst []byte) []byte { return e.appendValue(fields.AppendString(dst, e.Key)) }

func (e *Entry) appendValue(dst []byte) []byte {
	dst = fields.AppendString(fields.AppendUint(dst, e.Version), e.Header)
	return fields.AppendUint(fields.AppendUint(fields.AppendInt(dst, e.DueMs), uint64(e.ContentBytes)), uint64(e.HandedOver))
}

// Layout lists the entry without its content. Each write digests its entry, so that has an encoder of its own.
func (e *Entry) Layout(c *fields.Codec) {
	c.Field(e, func(dst []byte, e Entry) []byte { return e.AppendTo(dst) }, ReadEntry)
}

// ReadEntry decodes the output of Entry.AppendTo.
func ReadEntry(p *fields.Reader) Entry { return readValue(p, p.Text()) }

func readValue(p *fields.Reader, key string) Entry {
	return Entry{Key: key, Version: p.Uint(), Header: p.Text(), DueMs: p.Int(), ContentBytes: int(p.UpTo(WholeBytesMax)), HandedOver: mq.Seq(p.Uint())}
}

// Index holds the entries of a compacted queue, which are immutable. A nil Index is empty.
type Index struct {
	byKey    cow.SetField[*Entry]
	byDue    cow.SetField[*Entry] // the entries that have a due time
	edit     *cow.Edit
	bytes    uint64
	messages uint64 // the number of entries that have one
	garbage  uint64 // see Garbage
	sum      uint64 // of the entries' digests
	scratch  []byte // not part of the state

	memoryBytes int64 // derived from the entries; no decision of the state machine depends on it
}

func newIndex() *Index {
	return &Index{
		edit:  new(cow.Edit),
		byKey: cow.NewSetField(func(a, b *Entry) int { return strings.Compare(a.Key, b.Key) }),
		byDue: cow.NewSetField(func(a, b *Entry) int { return cmp.Or(cmp.Compare(a.DueMs, b.DueMs), strings.Compare(a.Key, b.Key)) }),
	}
}

// Index returns the index of a compacted queue. It is nil for any other queue, and if q is nil.
func (q *Queue) Index() *Index {
	if q == nil || q.extra == nil {
		return nil
	}
	return q.extra.index
}

func (q *Queue) isCompacted() bool { return q.Index() != nil }

// Clone returns a copy in constant time. Another goroutine may read it while x changes.
func (x *Index) Clone() *Index {
	x.edit = new(cow.Edit)
	return &Index{byKey: x.byKey, byDue: x.byDue, bytes: x.bytes, memoryBytes: x.memoryBytes, messages: x.messages, garbage: x.garbage, sum: x.sum}
}

// Len returns the number of keys.
func (x *Index) Len() int {
	if x == nil {
		return 0
	}
	return cow.Of(&x.byKey).Len()
}

// Bytes returns the size of the keys, headers and messages, plus a constant for each key.
func (x *Index) Bytes() uint64 {
	if x == nil {
		return 0
	}
	return x.bytes
}

// MemoryBytes returns the sum of Entry.MemoryBytes.
func (x *Index) MemoryBytes() int64 {
	if x == nil {
		return 0
	}
	return x.memoryBytes
}

// Garbage returns the size of the messages that have left the queue since its last rewrite. It bounds the space
// that the remaining messages pin, because bodies and seqs are freed in chunks.
func (x *Index) Garbage() uint64 {
	if x == nil {
		return 0
	}
	return x.garbage
}

// NeedsRewrite reports whether the garbage outweighs the entries. Rewriting them only then at most doubles the
// bytes written.
func (x *Index) NeedsRewrite() bool { return x.Garbage() >= max(garbageMin, x.Bytes()) }

// From iterates in order over the entries whose key is at least key.
func (x *Index) From(key string) iter.Seq[*Entry] {
	if x == nil {
		return func(func(*Entry) bool) {}
	}
	return cow.Of(&x.byKey).From(&Entry{Key: key})
}

// DueBy iterates over the entries that are due at or before ms, the earliest first.
func (x *Index) DueBy(ms int64) iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		if x == nil {
			return
		}
		for e := range cow.Of(&x.byDue).All() {
			if e.DueMs > ms || !yield(e) {
				return
			}
		}
	}
}

// NextDueMs returns the earliest due time, or 0 if there is none.
func (x *Index) NextDueMs() int64 {
	if x == nil || cow.Of(&x.byDue).Len() == 0 {
		return 0
	}
	return cow.Of(&x.byDue).At(0).DueMs
}

// find returns the entry of a key, or nil.
func (x *Index) find(key string) *Entry {
	e, _ := cow.Of(&x.byKey).Search(func(e *Entry) int { return strings.Compare(e.Key, key) })
	return e
}

func (x *Index) versionOf(key string) uint64 {
	if e := x.find(key); e != nil {
		return e.Version
	}
	return 0
}

// replace replaces the entry of a key. One of the arguments may be nil.
func (x *Index) replace(previous, next *Entry) {
	x.bytes += next.size() - previous.size()
	x.memoryBytes += next.MemoryBytes() - previous.MemoryBytes()
	if previous != nil {
		x.sum, x.messages = x.sum-x.digestOf(previous), x.messages-min(uint64(previous.seq), 1)
		if previous.DueMs != 0 {
			cow.Of(&x.byDue).Delete(x.edit, previous)
		}
	}
	if next == nil {
		cow.Of(&x.byKey).Delete(x.edit, previous)
		return
	}
	x.sum, x.messages = x.sum+x.digestOf(next), x.messages+min(uint64(next.seq), 1)
	cow.Of(&x.byKey).Put(x.edit, next)
	if next.DueMs != 0 {
		cow.Of(&x.byDue).Put(x.edit, next)
	}
}

func (x *Index) digestOf(e *Entry) uint64 {
	x.scratch = e.appendRecord(x.scratch[:0])
	return recordDigest(x.scratch)
}

func (e *Entry) appendRecord(dst []byte) []byte {
	return fields.AppendUint(e.AppendTo(dst), uint64(e.seq))
}

func recordDigest(record []byte) uint64 {
	return mix(seedNote, uint64(crc32.Checksum(record, castagnoli)))
}

// hasConsistentIndex reports whether each message of a compacted queue has either a key or a handover.
func (q *Queue) hasConsistentIndex() bool {
	return !q.isCompacted() || q.Index().messages+uint64(q.HandoverCount()) == q.count
}

// appendTo appends the index, and reports whether its entries agree with its sum:
//
//	uvarint garbage | uvarint n | n x (Entry.AppendTo | uvarint seq)
func (x *Index) appendTo(dst []byte) (_ []byte, consistent bool) {
	dst = fields.AppendUint(fields.AppendUint(dst, x.garbage), uint64(x.Len()))
	sum := uint64(0)
	for e := range x.From("") {
		start := len(dst)
		dst = e.appendRecord(dst)
		sum += recordDigest(dst[start:])
	}
	return dst, sum == x.sum
}

// restoreIndex reads whether the queue is compacted and, if so, its index. It returns the rest of b, or nil if b is
// malformed.
func (q *Queue) restoreIndex(b []byte) []byte {
	p := fields.Read(b)
	if p.Bool() {
		x, lastKey := newIndex(), ""
		q.ensureExtra().index, x.garbage = x, p.Uint()
		for i := range p.Count() {
			e := ReadEntry(&p)
			e.seq = mq.Seq(p.Uint())
			if p.Err() != nil || i > 0 && e.Key <= lastKey || e.seq != 0 && !q.Live(e.seq) {
				return nil
			}
			x.replace(nil, &e)
			lastKey = e.Key
		}
	}
	if p.Err() != nil {
		return nil
	}
	return b[len(b)-len(p.Rest()):]
}

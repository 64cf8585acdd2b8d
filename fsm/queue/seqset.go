package queue

import (
	"cmp"
	"hash/crc32"
	"iter"
	"math"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// SeqSet is an immutable set of seqs. It takes a few bytes for each run of consecutive ones. The zero value is empty.
type SeqSet struct {
	encoded []byte // each run: uvarint seqs skipped | uvarint last-first. No two runs are adjacent
	count   uint64
}

// newSeqSet returns the union of runs, which it sorts in place. It ignores their queue.
func newSeqSet(runs []Range) (s SeqSet) {
	previous := mq.Seq(0)
	for _, r := range mergeRuns(runs) {
		s.encoded = fields.AppendUint(s.encoded, uint64(r.First-previous-1))
		s.encoded = fields.AppendUint(s.encoded, uint64(r.Last-r.First))
		s.count += uint64(r.Last-r.First) + 1
		previous = r.Last
	}
	return s
}

// SeqSetOf returns the set of some seqs.
func SeqSetOf(seqs []mq.Seq) SeqSet {
	runs := make([]Range, len(seqs))
	for i, seq := range seqs {
		runs[i] = Range{First: seq, Last: seq}
	}
	return newSeqSet(runs)
}

// Count returns the number of seqs.
func (s SeqSet) Count() uint64 { return s.count }

// Runs iterates over the first and the last seq of each run, in ascending order.
func (s SeqSet) Runs() iter.Seq2[mq.Seq, mq.Seq] {
	return func(yield func(first, last mq.Seq) bool) {
		last := mq.Seq(0)
		for p := fields.Read(s.encoded); p.More(); {
			first := last + 1 + mq.Seq(p.Uint())
			last = first + mq.Seq(p.Uint())
			if !yield(first, last) {
				return
			}
		}
	}
}

// appendRuns appends the runs as those of queue id.
func (s SeqSet) appendRuns(dst []Range, id mq.QueueID) []Range {
	for first, last := range s.Runs() {
		dst = append(dst, Range{id, first, last})
	}
	return dst
}

func (s SeqSet) union(other SeqSet) SeqSet {
	return newSeqSet(other.appendRuns(s.appendRuns(nil, 0), 0))
}

// Intersection returns the seqs that are in both sets.
func (s SeqSet) Intersection(other SeqSet) SeqSet {
	runs := s.appendRuns(nil, 0)
	return newSeqSet(subtractRuns(runs, subtractRuns(runs, other.appendRuns(nil, 0))))
}

func (s SeqSet) digest() uint64 { return mix(s.count, uint64(crc32.Checksum(s.encoded, castagnoli))) }

func (s SeqSet) appendTo(dst []byte) []byte { return fields.AppendBytes(dst, s.encoded) }

// Layout lists the set as a field of a record.
func (s *SeqSet) Layout(c *fields.Codec) { s.layout(c, math.MaxInt64/2) }

func (s *SeqSet) layout(c *fields.Codec, limit mq.Seq) {
	encode := func(dst []byte, s SeqSet) []byte { return s.appendTo(dst) }
	c.Field(s, encode, func(p *fields.Reader) SeqSet { return readSeqSet(p, limit) })
}

// readSeqSet reads the output of appendTo. It fails p if a seq exceeds limit.
func readSeqSet(p *fields.Reader, limit mq.Seq) SeqSet {
	var runs []Range
	encoded, last := fields.Read(p.Bytes()), mq.Seq(0)
	for encoded.More() && last <= limit {
		first := last + 1 + mq.Seq(encoded.UpTo(uint64(limit)))
		last = first + mq.Seq(encoded.UpTo(uint64(limit)))
		runs = append(runs, Range{First: first, Last: last})
	}

	if encoded.Err() != nil || last > limit {
		p.Fail()
		return SeqSet{}
	}
	return newSeqSet(runs)
}

// mergeRuns sorts the runs of one queue in place, and joins those that overlap or are adjacent.
func mergeRuns(runs []Range) []Range {
	slices.SortFunc(runs, func(a, b Range) int { return cmp.Compare(a.First, b.First) })

	merged := runs[:0]
	for _, r := range runs {
		if n := len(merged); n > 0 && r.First <= merged[n-1].Last+1 {
			merged[n-1].Last = max(merged[n-1].Last, r.Last)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// subtractRuns returns the parts of a that b does not cover. Both must be results of mergeRuns.
func subtractRuns(a, b []Range) (rest []Range) {
	for _, r := range a {
		for len(b) > 0 && b[0].Last < r.First {
			b = b[1:]
		}

		for i := 0; i < len(b) && b[i].First <= r.Last; i++ {
			if b[i].First > r.First {
				rest = append(rest, Range{r.Queue, r.First, b[i].First - 1})
			}
			r.First = b[i].Last + 1
		}
		if r.First <= r.Last {
			rest = append(rest, r)
		}
	}
	return rest
}

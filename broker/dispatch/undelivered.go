package dispatch

import (
	"cmp"
	"slices"

	"warren/mq"
)

// Range holds the seqs from First to Last. Some of them may have been removed.
type Range struct{ First, Last mq.Seq }

// InheritUndelivered exempts seqs below the inherited high-water mark from being flagged as redelivered. ranges
// must be the result of Undelivered from the queue's previous leader, after its last delivery.
func (q *Queue) InheritUndelivered(ranges []Range) { q.undelivered = ranges }

// Undelivered returns up to limit ascending ranges of seqs, up to last, whose live messages no client has received.
func (q *Queue) Undelivered(last mq.Seq, limit int) (ranges []Range) {
	add := func(first, last mq.Seq) {
		if first <= last && len(ranges) < limit {
			ranges = append(ranges, Range{first, last})
		}
	}
	next := mq.Seq(1)
	for _, r := range append(slices.Clip(q.undelivered), Range{q.inheritedHighWater + 1, last}) {
		next = max(next, r.First)
		q.slots.each(next, r.Last, func(outstanding mq.Seq, _ slot) bool { // a message keeps a slot until it is removed
			add(next, outstanding-1)
			next = outstanding + 1
			return len(ranges) < limit
		})
		add(next, r.Last)
		next = max(next, r.Last+1)
	}
	return ranges
}

// IsInherited reports whether an earlier leader may have delivered seq.
func (q *Queue) IsInherited(seq mq.Seq) bool {
	return seq <= q.inheritedHighWater && !q.wasUndelivered(seq)
}

func (q *Queue) wasUndelivered(seq mq.Seq) bool {
	at, _ := slices.BinarySearchFunc(q.undelivered, seq, func(r Range, seq mq.Seq) int { return cmp.Compare(r.Last, seq) })
	return at < len(q.undelivered) && q.undelivered[at].First <= seq
}

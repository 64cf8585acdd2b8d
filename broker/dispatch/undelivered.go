package dispatch

import (
	"cmp"
	"slices"

	"warren/fsm/queue"
	"warren/mq"
)

// Range holds the seqs from First to Last. Some of them may have been removed.
type Range struct{ First, Last mq.Seq }

// InheritMarks records that an earlier leader may have handed out the seqs up to the marks. These are flagged as
// redelivered.
func (q *Queue) InheritMarks(marks queue.Marks) { q.inherited = q.inherited.Max(marks) }

// InheritHighWater is InheritMarks for all ranks.
func (q *Queue) InheritHighWater(upTo mq.Seq) { q.InheritMarks(queue.SameMark(upTo)) }

// InheritUndelivered exempts seqs below the inherited marks from being flagged as redelivered, and lowers those marks
// as far as that allows. ranges must be the result of Undelivered from the queue's previous leader, after its last
// delivery.
func (q *Queue) InheritUndelivered(ranges []Range, live Live) {
	if len(ranges) == 0 {
		return
	}
	q.undelivered = ranges

	highest := q.inherited.Highest()
	if q.ranks.wasSorted() {
		q.inherited = q.inherited.Min(q.highestInheritedByRank(live))
	} else if r, found := q.findUndelivered(highest); found {
		q.inherited = q.inherited.Min(queue.SameMark(r.First - 1))
	}
}

// highestInheritedByRank returns the highest live seq of each rank that is outside the undelivered ranges.
func (q *Queue) highestInheritedByRank(live Live) queue.Marks {
	byRank := make([]mq.Seq, q.ranks.count)
	for seq, ok := live.Next(1); ok && seq <= q.inherited.Highest(); seq, ok = live.Next(seq + 1) {
		r, found := q.findUndelivered(seq)
		if found {
			seq = r.Last
		} else {
			byRank[q.ranks.rankOf(seq)] = seq
		}
	}
	return queue.RankMarks(byRank)
}

// Undelivered returns up to limit ascending ranges of seqs, up to last, whose live messages no client has received.
func (q *Queue) Undelivered(last mq.Seq, limit int) (ranges []Range) {
	add := func(first, last mq.Seq) {
		if first <= last && len(ranges) < limit {
			ranges = append(ranges, Range{first, last})
		}
	}
	next := mq.Seq(1)
	for _, r := range append(slices.Clip(q.undelivered), Range{q.inherited.Highest() + 1, last}) {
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
	if !q.Covers(q.inherited, seq) {
		return false
	}
	_, wasUndelivered := q.findUndelivered(seq)
	return !wasUndelivered
}

func (q *Queue) findUndelivered(seq mq.Seq) (r Range, found bool) {
	at, _ := slices.BinarySearchFunc(q.undelivered, seq, func(r Range, seq mq.Seq) int { return cmp.Compare(r.Last, seq) })
	if at == len(q.undelivered) || q.undelivered[at].First > seq {
		return Range{}, false
	}
	return q.undelivered[at], true
}

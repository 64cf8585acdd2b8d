package dispatch

import (
	"slices"

	"warren/mq"
)

// heldSlack is how many stale seqs a heldList may contain, in addition to one per held seq.
const heldSlack = 32

// heldList lists the seqs checked out to one holder, which avoids a scan of other holders' messages. It may
// contain duplicates and seqs that have been checked in. The leader's lists stay empty: it may hold millions of
// messages, and never looks them up by holder.
type heldList struct {
	seqs []mq.Seq
	head int // the seqs before it were checked in
}

// checkIn records that seq was checked in; held is the number of seqs that the holder still has. Most seqs
// are checked in oldest first, which needs no compaction.
func (l *heldList) checkIn(seq mq.Seq, held int) {
	switch {
	case len(l.seqs) == 0:
	case held > 0:
		if l.seqs[l.head] == seq {
			l.head++
		}
	case cap(l.seqs) > slotsKept:
		*l = heldList{}
	default:
		l.seqs, l.head = l.seqs[:0], 0
	}
}

func (q *Queue) appendHeld(i int32, seq mq.Seq) {
	l, held := &q.holders[i].heldSeqs, q.holders[i].nHeld
	switch l.seqs = append(l.seqs, seq); {
	case len(l.seqs) <= 2*held+heldSlack:
	case len(l.seqs)-l.head == held:
		l.seqs, l.head = append(l.seqs[:0], l.seqs[l.head:]...), 0
	default:
		q.compactHeld(i)
	}
}

// compactHeld reduces the list of holder i to the seqs that it holds, in ascending order.
func (q *Queue) compactHeld(i int32) {
	l := &q.holders[i].heldSeqs
	held := l.seqs[:0]
	for _, seq := range l.seqs[l.head:] {
		if q.slots.get(seq).isHeldBy(i) {
			held = append(held, seq)
		}
	}
	slices.Sort(held)
	l.seqs, l.head = slices.Compact(held), 0
}

// forEachHeld calls f for each seq of holder i, in ascending order. f may check its seq in.
func (q *Queue) forEachHeld(i int32, f func(mq.Seq, slot)) {
	q.compactHeld(i)
	for _, seq := range q.holders[i].heldSeqs.seqs {
		f(seq, q.slots.get(seq))
	}
}

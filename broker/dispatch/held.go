package dispatch

import (
	"slices"

	"warren/mq"
)

// heldSlack is how many stale seqs a heldList may have, besides one for each that is held.
const heldSlack = 32

// heldList has the seqs that were checked out to one holder, so that finding them takes no scan of
// the other holders' messages. It may have duplicates, and seqs that were checked in since.
type heldList []mq.Seq

func (l *heldList) reset() {
	if *l = (*l)[:0]; cap(*l) > slotsKept {
		*l = nil
	}
}

// listHeld records that seq was checked out to holder i.
func (q *Queue) listHeld(i int32, seq mq.Seq) {
	h := &q.holders[i]
	if h.seqs = append(h.seqs, seq); len(h.seqs) > 2*h.held+heldSlack {
		q.packHeld(i)
	}
}

// packHeld reduces the list of holder i to the seqs that it holds, in ascending order.
func (q *Queue) packHeld(i int32) {
	h := &q.holders[i]
	held := h.seqs[:0]
	for _, seq := range h.seqs {
		if q.out.get(seq).of(i) {
			held = append(held, seq)
		}
	}
	slices.Sort(held)
	h.seqs = slices.Compact(held)
}

// eachOf calls f with all that holder i holds, in ascending order. f may check its seq in.
func (q *Queue) eachOf(i int32, f func(mq.Seq, slot)) {
	q.packHeld(i)
	for _, seq := range q.holders[i].seqs {
		f(seq, q.out.get(seq))
	}
}

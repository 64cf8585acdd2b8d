package dispatch

import (
	"warren/internal/ordered"
	"warren/mq"
)

// A message is overdue from its timeout until its next delivery. It is ready at its original position, but
// consumers on probation skip it. A queue with a single active consumer has no such messages, because it promises order.

// Pass selects the consumers and the messages that a Queue considers.
type Pass uint8

// The passes of one dispatch, in their order.
const (
	Regular       Pass = iota // the consumers that are not on probation
	SkipOverdue               // those on probation, and the messages that are not overdue
	RepeatOverdue             // those on probation that may get an overdue message
)

// SetPass begins a pass. The caller must return to Regular after its deliveries.
func (q *Queue) SetPass(p Pass) { q.pass = p }

// serves reports whether the pass delivers to the consumers in a ring.
func (p Pass) serves(level int64) bool {
	switch p {
	case Regular:
		return level > levelRepeating
	case SkipOverdue:
		return level <= levelRepeating
	}
	return level == levelRepeating
}

// readyHeap holds ready seqs. An overdue one moves to skipped when a pass first skips it, so that it costs
// later passes nothing.
type readyHeap struct{ main, skipped returnHeap }

func (h *readyHeap) clear() { h.main, h.skipped = h.main[:0], nil }

// front returns the part of h whose top is the first seq of the current pass. It is empty if there is no such seq.
// trim must pop the stale seqs of a part.
func (q *Queue) front(h *readyHeap, trim func(*returnHeap)) *returnHeap {
	trim(&h.main)
	if q.pass == SkipOverdue {
		for len(h.main) > 0 && q.isOverdue(h.main[0]) {
			q.overdue.noteReady(h.main[0])
			h.skipped.push(h.main[0])
			h.main.pop()
			trim(&h.main)
		}
		return &h.main
	}
	trim(&h.skipped)
	if len(h.skipped) > 0 && (len(h.main) == 0 || h.skipped[0] < h.main[0]) {
		return &h.skipped
	}
	return &h.main
}

// frontOfReturns is front for a heap of requeued seqs.
func (q *Queue) frontOfReturns(h *readyHeap, live Live) *returnHeap {
	if len(h.main)+len(h.skipped) == 0 {
		return &h.main
	}
	return q.front(h, func(part *returnHeap) { q.trimReturns(part, live) })
}

// overdueSet holds the overdue messages. They are repeated in turns, and not in the order of the queue, so that one that
// always times out does not hold back the others.
type overdueSet struct {
	turnOf   ordered.Map[mq.Seq, uint64]
	ready    ordered.Map[uint64, mq.Seq] // those that were skipped, by turn; some may not be ready any more
	lastTurn uint64
}

// lastTurns begins the turns of the messages that a forgetful consumer has left, and may well leave again.
const lastTurns = 1 << 63

func (q *Queue) isOverdue(seq mq.Seq) bool {
	if q.overdue == nil {
		return false
	}
	_, found := q.overdue.turnOf.Get(seq)
	return found
}

// markOverdue adds a seq that h has left to time out.
func (q *Queue) markOverdue(seq mq.Seq, h *holder) {
	if q.singleActive {
		return
	}
	if q.overdue == nil {
		q.overdue = &overdueSet{}
	}
	q.overdue.lastTurn++
	turn := q.overdue.lastTurn
	if h.probation.isForgetful {
		turn += lastTurns
	}
	q.overdue.turnOf.Set(seq, turn)
}

func (s *overdueSet) noteReady(seq mq.Seq) {
	turn, found := s.turnOf.Get(seq)
	if found {
		s.ready.Set(turn, seq)
	}
}

func (q *Queue) clearOverdue(seq mq.Seq) {
	if q.overdue != nil {
		q.overdue.remove(seq)
	}
}

func (s *overdueSet) remove(seq mq.Seq) {
	turn, found := s.turnOf.Get(seq)
	if found {
		s.turnOf.Delete(seq)
		s.ready.Delete(turn)
	}
}

// nextRepeat returns the ready overdue seq whose turn it is.
func (q *Queue) nextRepeat(live Live) (mq.Seq, bool) {
	for q.overdue != nil && q.overdue.ready.Len() > 0 {
		turn, seq, _ := q.overdue.ready.First()
		if q.isReady(seq, live) && (q.keyed == nil || q.keyed.index.IsAdmitted(seq)) {
			return seq, true
		}
		q.overdue.ready.Delete(turn)
	}
	return 0, false
}

// pickRepeat does the work of pick in RepeatOverdue. Like Claim, it leaves the heaps to skip the seq later.
func (q *Queue) pickRepeat(live Live) (seq mq.Seq, redelivered, ok bool) {
	if q.reserve.awaited != 0 { // a new message goes first, and only waits for its high-water mark
		return 0, false, false
	}

	seq, ok = q.nextRepeat(live)
	if ok {
		q.uncountUnheld(q.slots.get(seq))
	}
	return seq, true, ok
}

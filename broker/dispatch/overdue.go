package dispatch

import "warren/mq"

// A message is overdue from its timeout until its next delivery. It is ready at its original position, but
// consumers on probation skip it.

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
		return level > levelResponding
	case SkipOverdue:
		return level <= levelResponding
	}
	return level == levelResponding || level == levelRepeating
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

func (q *Queue) isOverdue(seq mq.Seq) bool { return q.overdue != nil && q.overdue.get(seq) != slotNone }

func (q *Queue) markOverdue(seq mq.Seq) {
	if q.overdue == nil {
		q.overdue = &slotTable{}
	}
	q.overdue.set(seq, slotReturned)
}

func (q *Queue) clearOverdue(seq mq.Seq) {
	if q.overdue != nil {
		q.overdue.remove(seq)
	}
}

// clearAllOverdue is called for a new single active consumer, which must get all messages in their order.
func (q *Queue) clearAllOverdue() {
	if q.overdue != nil {
		q.overdue = nil
		q.rebuildReturns()
	}
}

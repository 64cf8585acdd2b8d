package dispatch

import (
	"cmp"
	"math"
	"slices"

	"warren/internal/ordered"
	"warren/mq"
)

// A message that has timed out is ready at its original position, but consumers on probation skip it for ForgottenAfter
// timeouts, because they may still be working on it. That time doubles with each further timeout, so that messages which are
// never settled do not take up a worker. A queue with a single active consumer skips nothing, because it promises order.

// Pass selects the consumers and the messages that a Queue considers.
type Pass uint8

// The passes of one dispatch, in their order.
const (
	Regular     Pass = iota // the consumers that are not on probation
	SkipOverdue             // those on probation, and the messages that are not overdue
)

// SetPass begins a pass. The caller must return to Regular after its deliveries.
func (q *Queue) SetPass(p Pass) { q.pass = p }

// serves reports whether the pass delivers to the consumers in a ring.
func (p Pass) serves(level int64) bool { return (level <= levelResponding) == (p == SkipOverdue) }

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

// overdueSet holds the live messages that have timed out.
type overdueSet struct {
	bySeq   ordered.Map[mq.Seq, overdueMessage]
	skipped ordered.Map[uint64, mq.Seq] // by overdueMessage.key
	marks   uint32                      // makes the keys unique

	// A consumer that has just settled a message late is catching up, and will get to those that timed out with it or later.
	// The skips that end from catchUpFrom on therefore last at least until catchUpUntil.
	catchUpFrom, catchUpUntil uint32
}

type overdueMessage struct {
	key      uint64 // the time at which its skip ends, and below it a unique number; 0 if it is not skipped
	timeouts uint8
}

// doublingsMax bounds the time for which a message is skipped.
const doublingsMax = 10

func endOfSkip(key uint64) uint32 { return uint32(key >> 32) }

// afterTimeouts returns the time at which a number of h's timeouts have passed from now on.
func (q *Queue) afterTimeouts(h *holder, n uint64) uint32 {
	return uint32(min(uint64(q.now)+n*uint64(h.Timeout), math.MaxUint32))
}

func (s *overdueSet) keyOf(seq mq.Seq) uint64 {
	m, _ := s.bySeq.Get(seq)
	return m.key
}

func (q *Queue) isOverdue(seq mq.Seq) bool { return q.overdue != nil && q.overdue.keyOf(seq) != 0 }

// skips reports whether the current pass skips a ready seq.
func (q *Queue) skips(seq mq.Seq) bool { return q.pass == SkipOverdue && q.isOverdue(seq) }

// markOverdue begins the skip of a seq that h has left to time out.
func (q *Queue) markOverdue(seq mq.Seq, h *holder) {
	if q.singleActive {
		return
	}
	if q.overdue == nil {
		q.overdue = &overdueSet{}
	}

	s := q.overdue
	s.marks++
	m, _ := s.bySeq.Get(seq)
	m.key = uint64(q.afterTimeouts(h, ForgottenAfter<<m.timeouts))<<32 | uint64(s.marks)
	m.timeouts = min(m.timeouts+1, doublingsMax)

	s.bySeq.Set(seq, m)
	s.skipped.Set(m.key, seq)
}

// endSkip is called when a seq is delivered again, or its time has passed.
func (q *Queue) endSkip(seq mq.Seq) {
	if q.overdue == nil {
		return
	}
	if m, _ := q.overdue.bySeq.Get(seq); m.key != 0 {
		q.overdue.skipped.Delete(m.key)
		q.overdue.bySeq.Set(seq, overdueMessage{timeouts: m.timeouts})
	}
}

// clearOverdue is called when a seq has left the queue.
func (q *Queue) clearOverdue(seq mq.Seq) {
	if q.overdue != nil {
		q.endSkip(seq)
		q.overdue.bySeq.Delete(seq)
	}
}

// RecordLateSettlement records that k has settled seq after its timeout.
func (q *Queue) RecordLateSettlement(k Key, seq mq.Seq) {
	if i, isKnown := q.byKey[k]; isKnown && q.isOverdue(seq) {
		q.overdue.catchUpFrom, q.overdue.catchUpUntil = endOfSkip(q.overdue.keyOf(seq)), q.afterTimeouts(&q.holders[i], ForgottenAfter)
	}
}

// endDueSkips ends the skips whose time has passed.
func (q *Queue) endDueSkips() {
	s, hasEnded := q.overdue, false
	for s != nil && s.skipped.Len() > 0 {
		key, seq, _ := s.skipped.First()
		isAwaited := endOfSkip(key) >= s.catchUpFrom && q.now < s.catchUpUntil
		if q.now < endOfSkip(key) || isAwaited {
			break
		}

		q.endSkip(seq)
		hasEnded = true
	}

	if !hasEnded {
		return
	}

	q.rebuildReturns()
	if q.keyed != nil {
		slices.SortStableFunc(q.keyed.skipped, func(a, b mq.Seq) int { return cmp.Compare(s.keyOf(a), s.keyOf(b)) })
	}
}

package dispatch

import (
	"warren/broker/dispatch/keyorder"
	"warren/mq"
)

// A keyed queue delivers a message only if it is among the first of its key in the queue, whether those are ready,
// deferred or checked out. Its keys take turns. The caller examines all messages in order, and reports their keys. A message
// that waits for its key is still ready, so it expires and counts against a length limit like any other.

// keyed is the additional state of a keyed queue.
type keyed struct {
	index       *keyorder.Index
	holding     Live // see NewKeyed
	concurrency int
	unexamined  mq.Seq // all seqs before it are examined
	ahead       *ahead // nil unless some seqs are examined before the others

	withholds bool // see WithholdInherited
	// skipped has the seqs that have lost their turn to SkipOverdue. They come first once they may be delivered, if they are still ready.
	skipped []mq.Seq
}

// NewKeyed is like New, for a queue that is ordered by key. holding has the live messages, except those for which the
// caller has called ReleaseKeys, or is about to.
func NewKeyed(holding Live, concurrency int) *Queue {
	q := New(false)
	q.resetKeyed(holding, concurrency)
	return q
}

func (q *Queue) resetKeyed(holding Live, concurrency int) {
	q.keyed = &keyed{index: keyorder.New(holding, concurrency), holding: holding, concurrency: concurrency, unexamined: 1}
}

// SetConcurrency sets how many messages of a key may be out at once; 0 is unlimited.
func (q *Queue) SetConcurrency(concurrency int) {
	q.keyed.concurrency = concurrency
	q.keyed.index.SetConcurrency(concurrency)
}

// KeyIndex returns the examined messages of a keyed queue. The caller must not change it.
func (q *Queue) KeyIndex() *keyorder.Index { return q.keyed.index }

// FirstUnexamined returns the seq that the caller must examine next.
func (q *Queue) FirstUnexamined(live Live) (mq.Seq, bool) {
	k := q.keyed
	if k.ahead != nil && k.unexamined == 1 {
		if seq, ok := k.ahead.firstUnexamined(live); ok {
			return seq, true
		}
	}

	seq, ok := live.Next(k.unexamined)
	for ok && (k.ahead.has(seq) || q.nScheduled > 0 && q.IsScheduled(seq)) {
		k.unexamined = seq + 1
		seq, ok = live.Next(k.unexamined)
	}
	return seq, ok
}

// SkipExamined passes over the seq that FirstUnexamined returned, because it will never be delivered.
func (q *Queue) SkipExamined(seq mq.Seq) {
	if k := q.keyed; k.ahead.has(seq) {
		k.ahead.unexamined = seq + 1
	} else {
		k.unexamined = seq + 1
	}
}

func (k *keyed) isExamined(seq mq.Seq) bool {
	return seq < k.unexamined || k.ahead.has(seq) && seq < k.ahead.unexamined
}

// AddKeyed records the key of the seq that FirstUnexamined returned.
func (q *Queue) AddKeyed(seq mq.Seq, key keyorder.Key) {
	q.SkipExamined(seq)
	q.keyed.index.Add(seq, key)
}

// WithholdInherited sets whether the queue skips the keys whose next message an earlier leader may have handed
// out, and that nobody has claimed.
func (q *Queue) WithholdInherited(on bool) {
	q.keyed.withholds = on
	q.keyed.index.Unpark()
}

// WithholdsInherited reports whether the queue is keyed, and WithholdInherited is on.
func (q *Queue) WithholdsInherited() bool { return q.keyed != nil && q.keyed.withholds }

// ReleaseKeys records that first..last will never be delivered again, so they hold back no other message.
// Settled implies it.
func (q *Queue) ReleaseKeys(first, last mq.Seq) { q.keyed.index.Remove(first, last) }

// PinKey makes a seq that is about to be settled hold its key until UnpinKey. It returns false if the seq is not
// examined, so that its key is unknown.
func (q *Queue) PinKey(seq mq.Seq) (examined bool) {
	q.keyed.index.SetPinned(seq, true)
	return q.keyed.isExamined(seq)
}

// UnpinKey releases the key of a seq that was passed to PinKey.
func (q *Queue) UnpinKey(seq mq.Seq) {
	q.keyed.index.SetPinned(seq, false)
	q.ReleaseKeys(seq, seq)
}

// Upcoming returns the seq that Next or Take would check out, given enough credit and high-water mark. It
// differs from First only in a keyed queue.
func (q *Queue) Upcoming(live Live) (seq mq.Seq, ok bool) {
	if q.keyed == nil {
		return q.First(live)
	}
	seq, _, ok = q.nextKeyed(live)
	return seq, ok
}

// nextKeyed returns the next seq of the current pass. Unless it was skipped, it has the index's turn.
func (q *Queue) nextKeyed(live Live) (seq mq.Seq, wasSkipped, ok bool) {
	k := q.keyed
	isReady := func(seq mq.Seq) bool { return q.isReady(seq, live) }

	for len(k.skipped) > 0 && !isReady(k.skipped[0]) {
		k.skipped = k.skipped[1:]
	}
	if len(k.skipped) > 0 && !q.skips(k.skipped[0]) {
		return k.skipped[0], true, true
	}

	for {
		turn, ok := k.index.Upcoming(isReady)
		switch {
		case !ok:
			return 0, false, false
		case k.withholds && turn.MayBeOut && turn.Seq <= q.inherited.Highest() && q.slots.get(turn.Seq) == slotNone:
			k.index.Park()
		case q.skips(turn.Seq):
			k.skipped = append(k.skipped, turn.Seq)
			k.index.Take()
		default:
			return turn.Seq, false, true
		}
	}
}

func (q *Queue) isReady(seq mq.Seq, live Live) bool {
	s := q.slots.get(seq)
	if s != slotNone && !s.isReady() {
		return false
	}
	at, ok := live.Next(seq)
	return ok && at == seq
}

// pickKeyed does the work of pick in a keyed queue. Like Claim, it leaves the cursor and the heap of requeued
// seqs to skip the seq later.
func (q *Queue) pickKeyed(live Live, limit mq.Seq) (seq mq.Seq, redelivered, ok bool) {
	q.trimReturns(&q.returns.main, live)
	seq, wasSkipped, ok := q.nextKeyed(live)
	if !ok || !q.mayHandOut(seq, limit) {
		return 0, false, false
	}

	if wasSkipped {
		q.keyed.skipped = q.keyed.skipped[1:]
	} else {
		q.keyed.index.Take()
	}
	s := q.slots.get(seq)
	q.uncountUnheld(s)
	return seq, s == slotReturned || s == slotNone && q.IsInherited(seq), true
}

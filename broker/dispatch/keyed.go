package dispatch

import (
	"warren/broker/dispatch/keyorder"
	"warren/mq"
)

// A keyed queue delivers a message only if no earlier message with the same key is in the queue, whether
// ready, deferred or checked out. The caller examines the messages in order and reports their keys, as far
// as it takes to find one to deliver. A message that waits for its key is still ready, so it expires and
// counts against a length limit like any other.

// keyed is the additional state of a keyed queue.
type keyed struct {
	window     keyorder.Window
	unexamined mq.Seq // all seqs before it are examined
	ahead      *ahead // nil unless some seqs are examined before the others
	// candidates holds every examined seq that is ready and does not wait. It may also hold seqs that are no
	// longer ready, but none that waits, because a head stays a head.
	candidates readyHeap
	// withholds is set while inherited heads go to withheld instead of candidates; see WithholdInherited.
	withholds bool
	withheld  []mq.Seq
}

// NewKeyed is like New, for a queue that is ordered by key.
func NewKeyed() *Queue {
	q := New(false)
	q.keyed = &keyed{unexamined: 1}
	return q
}

// Window returns the examined messages of a keyed queue. The caller must not change it.
func (q *Queue) Window() *keyorder.Window { return &q.keyed.window }

// FirstUnexamined returns the seq that the caller must examine next.
func (q *Queue) FirstUnexamined(live Live) (mq.Seq, bool) {
	k := q.keyed
	if k.ahead != nil && k.unexamined == 1 {
		if seq, ok := k.ahead.firstUnexamined(live); ok {
			return seq, true
		}
	}

	seq, ok := live.Next(k.unexamined)
	for ok && k.ahead.has(seq) {
		k.unexamined = seq + 1
		seq, ok = live.Next(k.unexamined)
	}
	return seq, ok
}

func (k *keyed) markExamined(seq mq.Seq) {
	if k.ahead.has(seq) {
		k.ahead.unexamined = seq + 1
	} else {
		k.unexamined = seq + 1
	}
}

func (k *keyed) isExamined(seq mq.Seq) bool {
	return seq < k.unexamined || k.ahead.has(seq) && seq < k.ahead.unexamined
}

// AddKeyed records the key and size of the seq that FirstUnexamined returned.
func (q *Queue) AddKeyed(seq mq.Seq, key keyorder.Key, bytes int) {
	q.keyed.markExamined(seq)
	isHead := q.keyed.window.Add(seq, key, bytes)
	switch {
	case !isHead:
	case q.keyed.withholds && seq <= q.inherited.Highest() && q.slots.get(seq) == slotNone:
		q.keyed.withheld = append(q.keyed.withheld, seq)
	default:
		q.keyed.candidates.main.push(seq)
	}
}

// WithholdInherited sets whether the queue skips the keys whose oldest message an earlier leader may have handed
// out, and that nobody has claimed. It must be switched on before the first message is examined.
func (q *Queue) WithholdInherited(on bool) {
	for _, seq := range q.keyed.withheld {
		q.keyed.candidates.main.push(seq)
	}
	q.keyed.withholds, q.keyed.withheld = on, nil
}

// WithholdsInherited reports whether the queue is keyed, and WithholdInherited is on.
func (q *Queue) WithholdsInherited() bool { return q.keyed != nil && q.keyed.withholds }

// AddUnkeyed records that the seq that FirstUnexamined returned neither waits nor holds back other messages.
func (q *Queue) AddUnkeyed(seq mq.Seq) {
	q.keyed.markExamined(seq)
	q.keyed.candidates.main.push(seq)
}

// ReleaseKeys records that first..last will never be delivered again, so they hold back no other message.
// Settled implies it.
func (q *Queue) ReleaseKeys(first, last mq.Seq) {
	q.keyed.window.Remove(first, last, q.keyed.candidates.main.push)
}

// PinKey makes a seq that is about to be settled hold its key until UnpinKey. It returns false if the seq is not
// examined, so that its key is unknown.
func (q *Queue) PinKey(seq mq.Seq) (examined bool) {
	q.keyed.window.SetPinned(seq, true)
	return q.keyed.isExamined(seq)
}

// UnpinKey releases the key of a seq that was passed to PinKey.
func (q *Queue) UnpinKey(seq mq.Seq) {
	q.keyed.window.SetPinned(seq, false)
	q.ReleaseKeys(seq, seq)
}

// Upcoming returns the seq that Next or Take would check out, given enough credit and high-water mark. It
// differs from First only in a keyed queue, and in RepeatOverdue.
func (q *Queue) Upcoming(live Live) (seq mq.Seq, ok bool) {
	if q.pass == RepeatOverdue {
		return q.nextRepeat(live)
	}
	if q.keyed == nil {
		return q.First(live)
	}
	candidates := *q.frontOfCandidates(live)
	if len(candidates) == 0 {
		return 0, false
	}
	return candidates[0], true
}

// frontOfCandidates is front for the candidates of a keyed queue.
func (q *Queue) frontOfCandidates(live Live) *returnHeap {
	return q.front(&q.keyed.candidates, func(part *returnHeap) {
		for len(*part) > 0 && !q.isReady((*part)[0], live) {
			part.pop()
		}
	})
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
	candidates := q.frontOfCandidates(live)
	if len(*candidates) == 0 {
		return 0, false, false
	}
	seq = (*candidates)[0]
	if !q.mayHandOut(seq, limit) {
		return 0, false, false
	}
	s := q.slots.get(seq)
	candidates.pop()
	q.uncountUnheld(s)
	return seq, s == slotReturned || s == slotNone && q.IsInherited(seq), true
}

// noteReady handles a seq that is ready again.
func (k *keyed) noteReady(seq mq.Seq) {
	if k.isHead(seq) {
		k.candidates.main.push(seq)
	}
}

// isHead reports whether seq is examined, and waits for no other message.
func (k *keyed) isHead(seq mq.Seq) bool { return k.isExamined(seq) && !k.window.Waits(seq) }

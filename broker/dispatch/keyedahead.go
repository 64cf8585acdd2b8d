package dispatch

import (
	"math"
	"slices"

	"warren/mq"
)

// Undone is the set of messages that an undo has brought back.
type Undone interface {
	Live
	Has(mq.Seq) bool
}

// ahead holds the messages of a keyed queue that are examined before all others, and so come first in their keys.
type ahead struct {
	undone Undone
	// held are the seqs that clients had when the examination began. They keep their keys, because a waiting undone
	// message of the same key has arrived later, and so has a higher seq.
	held       []mq.Seq
	unexamined mq.Seq
}

// ExamineFirst makes undone messages precede the waiting ones of their keys. It must follow their arrival, before the
// next delivery. It reports whether the examination starts again, which also ends the effect of PinKey.
func (q *Queue) ExamineFirst(undone Undone) (restarted bool) {
	if q.keyed.ahead != nil && q.keyed.unexamined == 1 { // no other message is in their way yet
		return false
	}

	a := &ahead{undone: undone, unexamined: 1}
	q.slots.each(0, math.MaxUint64, func(seq mq.Seq, s slot) bool {
		if i, isHeld := s.holderIndex(); isHeld && !q.holders[i].isLeader() {
			a.held = append(a.held, seq)
		}
		return true
	})
	q.resetKeyed(q.keyed.holding, q.keyed.concurrency)
	q.keyed.ahead = a
	return true
}

// has may be called on nil.
func (a *ahead) has(seq mq.Seq) bool {
	if a == nil {
		return false
	}

	_, isHeld := slices.BinarySearch(a.held, seq)
	return isHeld || a.undone.Has(seq)
}

func (a *ahead) firstUnexamined(live Live) (mq.Seq, bool) {
	firstUndone, hasUndone := a.undone.Next(a.unexamined)

	from, _ := slices.BinarySearch(a.held, a.unexamined)
	for _, seq := range a.held[from:] {
		if hasUndone && firstUndone < seq {
			break
		}
		if next, ok := live.Next(seq); ok && next == seq {
			return seq, true
		}
	}
	return firstUndone, hasUndone
}

package dispatch

import (
	"math"

	"warren/fsm/queue"
	"warren/mq"
)

// The arguments of a queue can change while consumers are attached and hold messages. Both stay as they are.

// SetSingleActive turns the single active consumer on or off. The first one is served once the other consumers have
// settled or returned their messages, as after any switch.
func (q *Queue) SetSingleActive(on bool) {
	if on == q.singleActive {
		return
	}

	q.singleActive, q.activeHolder, q.standby = true, noHolder, standbyList{}
	for i := range q.holders {
		h := &q.holders[i]
		if !h.attached {
			continue
		}

		q.noteActivity(int32(i)) // also of the end, because a waiting consumer becomes active
		if on && !h.TimedOut {
			q.standby.add(h, int32(i))
		}
	}

	q.singleActive = on
	for i := range q.holders {
		q.updateRing(int32(i))
	}
	q.consumersChanged()
}

// Rerank sorts the ready messages by other ranks, or by seq alone if r.N is 0. report must call Enqueued as for a new Queue.
func (q *Queue) Rerank(r Ranks, report func()) {
	// A mark for a former rank says nothing about the new rank of that number. The highest one covers all.
	q.inherited = queue.SameMark(q.inherited.Highest())
	q.reserve.rankLimits, q.reserve.handedOutByRank = queue.Marks{}, nil

	q.ranks, q.cursor = nil, 1
	if r.N > 0 {
		q.setRanks(r)
	}
	report()
	q.rebuildReturns()

	if q.ranks.wasSorted() {
		q.recountHandedOut()
	}
}

// recountHandedOut finds the highest seq of each rank that a client may have received. A message keeps its slot until it
// is removed, and the removed ones need no mark.
func (q *Queue) recountHandedOut() {
	byRank := make([]mq.Seq, q.ranks.count)
	q.slots.each(0, math.MaxUint64, func(seq mq.Seq, _ slot) bool {
		byRank[q.ranks.rankOf(seq)] = min(seq, q.reserve.handedOut)
		return true
	})
	q.reserve.handedOutByRank = byRank
}

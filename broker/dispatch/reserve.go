package dispatch

import (
	"warren/fsm/queue"
	"warren/mq"
)

// The leader commits high-water marks before it delivers, and the Queue hands out nothing above them. This file tells
// it which marks the next deliveries need, and below which marks it must not go.

// reserve is a Queue's state of the high-water marks.
type reserve struct {
	rankLimits      queue.Marks // see LimitRanks
	awaited         mq.Seq      // the latest seq that was not handed out because of a mark, or 0
	handedOut       mq.Seq      // highest seq checked out to a client
	handedOutByRank []mq.Seq    // nil until the queue is first sorted
	deliveries      uint64
	turnover        uint64
}

// Deliveries returns the number of messages that have been handed out, including repetitions.
func (q *Queue) Deliveries() uint64 { return q.reserve.deliveries }

// Turnover returns the number of deliveries that have left their client free to take another. It grows with the pace
// of the clients, and not when a new consumer fills its prefetch count.
func (q *Queue) Turnover() uint64 { return q.reserve.turnover }

// Capacity returns how many deliveries the consumers can take now.
func (q *Queue) Capacity() int {
	switch {
	case q.preferredHolder() == noHolder:
		return 0
	case q.singleActive:
		return q.holders[q.activeHolder].credit()
	}
	return q.credit
}

// Demand is Capacity, plus a lower bound on what the throttled consumers can take in their turn.
func (q *Queue) Demand() int {
	if len(q.throttledHolders) == 0 {
		return q.Capacity()
	}

	throttled := len(q.throttledHolders)
	if first := &q.holders[q.throttledHolders[0]]; first.throttled && first.hasCredit() {
		throttled += first.credit() - 1
	}
	return q.Capacity() + throttled
}

// LimitRanks begins a dispatch. If the marks differ by rank, they further restrict the limit of Next and Take.
func (q *Queue) LimitRanks(marks queue.Marks) { q.reserve.rankLimits, q.reserve.awaited = marks, 0 }

// mayHandOut reports whether seq is within the limits. If not, it remembers seq for Awaited.
func (q *Queue) mayHandOut(seq, limit mq.Seq) bool {
	byRank := q.reserve.rankLimits
	if seq <= limit && (!byRank.DiffersByRank() || q.Covers(byRank, seq)) {
		return true
	}
	q.reserve.awaited = seq
	return false
}

// Awaited returns the next message to deliver, if it is above the marks.
func (q *Queue) Awaited(live Live, marks queue.Marks) (seq mq.Seq, ok bool) {
	if q.reserve.awaited != 0 { // a consumer on probation may have skipped the first message
		return q.reserve.awaited, true
	}
	seq, ok = q.Upcoming(live)
	return seq, ok && !q.Covers(marks, seq)
}

// Covers reports whether a live seq is at most the mark of its rank.
func (q *Queue) Covers(marks queue.Marks, seq mq.Seq) bool {
	if seq > marks.Highest() {
		return false
	}
	if !marks.DiffersByRank() || q.ranks == nil {
		return true
	}
	return seq <= marks.Of(int(q.ranks.rankOf(seq)))
}

// recordHandedOut records that a client has received seq.
func (q *Queue) recordHandedOut(seq mq.Seq) {
	if q.ranks.wasSorted() {
		byRank, rank := q.handedOutByRank(), q.ranks.rankOf(seq)
		byRank[rank] = max(byRank[rank], seq)
	}
	q.reserve.handedOut = max(q.reserve.handedOut, seq)
}

// handedOutByRank returns the highest seq of each rank that a client has received. The queue must have been sorted.
func (q *Queue) handedOutByRank() []mq.Seq {
	if q.reserve.handedOutByRank == nil {
		q.reserve.handedOutByRank = make([]mq.Seq, q.ranks.count)
		q.reserve.handedOutByRank[q.ranks.defaultRank] = q.reserve.handedOut
	}
	return q.reserve.handedOutByRank
}

// HandedOut returns the highest seq that this or an earlier leader may have handed out, capped at limit, the
// delivered high-water mark.
func (q *Queue) HandedOut(limit mq.Seq) mq.Seq {
	return min(limit, max(q.inherited.Highest(), q.reserve.handedOut))
}

// WantedMarks returns the marks that cover each live message that a client may have received, and the given number of
// further deliveries. These may be of messages that have yet to arrive. last is the queue's last seq.
func (q *Queue) WantedMarks(live Live, last mq.Seq, deliveries int) queue.Marks {
	var marks queue.Marks
	switch {
	case q.ranks.wasSorted():
		marks = q.wantedByRank(live, last, deliveries)
	case deliveries == 0:
		marks = queue.SameMark(q.reserve.handedOut)
	case q.keyed != nil:
		marks = queue.SameMark(q.wantedByKey(live, last, deliveries))
	default:
		upTo, left := advance(live, span{q.firstFreshOr(live, last+1), last}, deliveries)
		marks = queue.SameMark(max(q.reserve.handedOut, upTo+mq.Seq(left)))
	}
	return marks.Max(q.inherited)
}

func (q *Queue) firstFreshOr(live Live, none mq.Seq) mq.Seq {
	seq, ok := q.firstFresh(live)
	if !ok {
		return none
	}
	return seq
}

// wantedByRank assigns the deliveries to the ranks in their order.
func (q *Queue) wantedByRank(live Live, last mq.Seq, deliveries int) queue.Marks {
	byRank := make([]mq.Seq, q.ranks.count)
	front, isFilled := live.Next(1)
	if !isFilled {
		front = last + 1
	}

	left := deliveries
	for rank, handedOut := range q.handedOutByRank() {
		// All seqs before the front are gone. Covering them lets the marks become equal again.
		byRank[rank] = max(handedOut, front-1)
		if left == 0 {
			continue
		}

		var upTo mq.Seq
		upTo, left = q.advanceInRank(live, rank, last, left)
		if left > 0 { // its next message would go before those of the later ranks
			upTo = last + mq.Seq(left)
		}
		byRank[rank] = max(byRank[rank], upTo)
	}
	return queue.RankMarks(byRank)
}

// advanceInRank is advance for the fresh messages of a rank.
func (q *Queue) advanceInRank(live Live, rank int, last mq.Seq, messages int) (upTo mq.Seq, left int) {
	if !q.ranks.isSorted() {
		if rank != int(q.ranks.defaultRank) {
			return 0, messages
		}
		return advance(live, span{q.firstFreshOr(live, last+1), last}, messages)
	}

	q.ranks.firstFresh(rank, live, &q.slots) // the first span then begins with a fresh message
	for x := range q.ranks.byRank[rank].fresh.all() {
		upTo, left = advance(live, x, messages)
		messages = min(left, messages-1) // an empty span counts too, which bounds the work
		if messages == 0 {
			break
		}
	}
	return upTo, messages
}

// wantedByKey does not know where the further deliverable messages are. It expects each to be as far ahead as the next
// one is.
func (q *Queue) wantedByKey(live Live, last mq.Seq, deliveries int) mq.Seq {
	handedOut := q.HandedOut(last)
	next, ok := q.Upcoming(live)
	next = max(next, q.reserve.awaited)
	if !ok || next <= handedOut {
		upTo, left := advance(live, span{handedOut + 1, last}, deliveries)
		return max(q.reserve.handedOut, upTo+mq.Seq(left))
	}

	front, _ := live.Next(1)
	distance := next - max(handedOut, front-1)
	return next + min(distance*mq.Seq(deliveries-1), ReserveMax)
}

// ReserveMax bounds the deliveries that a leader reserves.
const ReserveMax = 1 << 16

// advance passes up to the given number of live messages in x. It returns where it has stopped, and how many are left.
func advance(live Live, x span, messages int) (upTo mq.Seq, left int) {
	for seq, ok := live.Next(x.first); ok && seq <= x.last; seq, ok = live.Next(seq + 1) {
		messages--
		if messages == 0 {
			return seq, 0
		}
	}
	return x.last, messages
}

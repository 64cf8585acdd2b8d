package dispatch

import (
	"cmp"
	"math"
	"slices"

	"warren/mq"
)

// A consumer's initial link credit limits what is in transit to its home node or buffered there for the
// client's socket.
const (
	LinkMessages = 2000
	LinkBytes    = 8 << 20
)

// Key identifies a holder of messages: a consumer, or a session that uses basic.get.
type Key struct {
	Incarnation mq.IncarnationID
	Consumer    mq.ConsumerID
}

// Consumer holds a consumer's settings.
type Consumer struct {
	Key
	Prefetch  uint32 // limit of unsettled deliveries; 0 means unlimited, and mq.NoCredit allows none
	NoAck     bool   // the leader settles each delivery; Prefetch is ignored unless it is mq.NoCredit
	Exclusive bool
	Priority  int32
	Timeout   uint32 // how long it may hold a delivery, in the unit of Queue.SetTime; 0 means no limit
	Grant     Grant
	Delivered uint64 // the deliveries that count against Grant
	Epoch     uint64 // see mq.ConsumeSpec
	TimedOut  bool   // a delivery has timed out, and the client has neither caught up nor settled a later one in time
	Overdue   uint32 // the deliveries that have timed out and are not settled
}

// Latest orders a consumer's latest delivery relative to those of other consumers. The seq alone is not
// enough, because requeues and priorities reorder messages.
type Latest struct {
	Arrived uint64 // metadata index at which the queue was placed in its group
	Term    uint64 // Raft term of the leader that sent the delivery
	Seq     mq.Seq // highest seq delivered by that leader; 0 before the first delivery
	// Lapsed is set if the incarnation of the consumer's node has ended since the delivery. Only in that case
	// can the same leader have served another consumer of equal priority later, possibly with the same
	// messages.
	Lapsed bool
}

// Before reports whether l is considered earlier than other.
func (l Latest) Before(other Latest) bool {
	return other.supersedes(l) || !l.supersedes(other) && l.Seq < other.Seq
}

// supersedes reports whether l is later than other regardless of their seqs. It returns false if either
// consumer has had no delivery.
func (l Latest) supersedes(other Latest) bool {
	if l == (Latest{}) || other == (Latest{}) {
		return false
	}
	c := cmp.Or(cmp.Compare(l.Arrived, other.Arrived), cmp.Compare(l.Term, other.Term))
	return c > 0 || c == 0 && !l.Lapsed && other.Lapsed
}

// holder is an attached consumer, or a detached consumer or basic.get session that still holds messages. An
// entry of Queue.holders that is neither is free for reuse.
type holder struct {
	Consumer
	attached       bool
	suspended      bool
	throttled      bool
	served         bool // has received a delivery from this leader
	awaitsAnswer   bool // in Queue.unanswered
	unannounced    bool // in Queue.unannounced
	attachOrder    uint64
	latestSeq      mq.Seq // see Queue.latestOf
	previousLatest Latest // its latest delivery under earlier leaders; see Queue.RecordLatestDelivery
	nHeld          int    // number of messages checked out to it
	nUnsettled     int    // held messages that count against its prefetch
	heldMax        int    // see Queue.LimitHeld
	idleSinceMs    int64  // see Queue.ObserveHolders
	silentSinceMs  int64  // see ObserveTimedOut
	linkMessages   int    // link credit
	linkBytes      int
	withheldBytes  int // part of linkBytes that it may not use; see Queue.Sent

	probation probation

	heldSeqs      heldList
	countedCredit int // its contribution to Queue.credit

	inRing     bool // in the priorityRing of ringLevel
	ringLevel  int64
	prev, next int32
}

func (h *holder) canReceive() bool { return !h.throttled && h.hasCredit() }

func (h *holder) hasCredit() bool {
	return h.attached && !h.suspended && h.linkMessages > 0 && h.linkBytes > h.withheldBytes && h.acceptsMore()
}

// acceptsMore reports whether the consumer's prefetch and grant allow another delivery.
func (h *holder) acceptsMore() bool {
	return h.Prefetch != mq.NoCredit && h.prefetchLeft() > 0 && h.grantLeft() > 0
}

// prefetchLeft returns how many more unsettled messages h may hold.
func (h *holder) prefetchLeft() int {
	if h.NoAck {
		return math.MaxInt
	}
	if h.isOnProbation() {
		return min(h.prefetchLimit()-h.nUnsettled, h.placesOnProbation())
	}
	return h.prefetchLimit() - h.nUnsettled
}

func (h *holder) prefetchLimit() int {
	if h.Prefetch == 0 {
		return h.heldMax
	}
	return min(int(h.Prefetch), h.heldMax)
}

// credit returns how many messages h can take at once.
func (h *holder) credit() int { return min(h.linkMessages, h.grantLeft(), h.prefetchLeft()) }

// priorityRing is the round-robin ring of the consumers of one priority that can receive. It exists only
// while it is not empty. The holder at index first gets the next message.
type priorityRing struct {
	priority int64 // see holder.level
	first    int32
}

const noHolder = -1

func (q *Queue) findLevel(priority int64) (at int, found bool) {
	if top := len(q.levels) - 1; top >= 0 && q.levels[top].priority == priority {
		return top, true
	}
	return slices.BinarySearchFunc(q.levels, priority, func(l priorityRing, p int64) int { return cmp.Compare(l.priority, p) })
}

// updateRing adds holder i to its ring or removes it, depending on whether it can receive. It must be called
// after every change of credit.
func (q *Queue) updateRing(i int32) {
	h := &q.holders[i]
	h.probation.keepsOrder = q.singleActive
	canReceive, level := h.canReceive(), h.level()
	if h.inRing && (!canReceive || level != h.ringLevel) {
		q.removeFromRing(i)
	}
	if !canReceive {
		return
	}
	credit := h.credit()
	q.credit, h.countedCredit = q.credit+credit-h.countedCredit, credit
	if h.inRing {
		return
	}
	if at, found := q.findLevel(level); !found {
		h.prev, h.next = i, i
		q.levels = slices.Insert(q.levels, at, priorityRing{level, i})
	} else { // insert at the end of the ring
		first := q.levels[at].first
		h.next, h.prev = first, q.holders[first].prev
		q.holders[h.prev].next, q.holders[h.next].prev = i, i
	}
	h.inRing, h.ringLevel = true, level
}

func (q *Queue) removeFromRing(i int32) {
	h := &q.holders[i]
	if at, _ := q.findLevel(h.ringLevel); h.next == i {
		q.levels = slices.Delete(q.levels, at, at+1)
	} else {
		q.holders[h.prev].next, q.holders[h.next].prev = h.next, h.prev
		if q.levels[at].first == i {
			q.levels[at].first = h.next
		}
	}
	q.credit -= h.countedCredit
	h.inRing, h.countedCredit = false, 0
}

// nextHolder returns the holder that gets the next message in the current pass, or noHolder.
func (q *Queue) nextHolder() int32 {
	i := q.preferredHolder()
	if i == noHolder || !q.pass.serves(q.holders[i].ringLevel) {
		return noHolder
	}
	return i
}

// preferredHolder returns the first of all holders that can receive, or noHolder.
func (q *Queue) preferredHolder() int32 {
	if len(q.levels) == 0 {
		return noHolder
	}
	if q.singleActive {
		if a := q.activeHolder; a != noHolder && q.holders[a].inRing && q.isServedAlone(a) {
			return a
		}
		return noHolder
	}
	return q.levels[len(q.levels)-1].first
}

// isServedAlone reports whether holder i is the single active consumer, and no other attached consumer holds
// messages. A switch to a higher priority thus waits until the previous consumer has settled or returned them.
// Cancelled consumers do not delay the switch.
func (q *Queue) isServedAlone(i int32) bool {
	return i == q.activeHolder && q.holders[i].nHeld == q.nHeld-q.nDetached
}

// AwaitsSuccessor reports whether the single active consumer seems to be ending, and another will follow it: it
// accepts no deliveries, and messages have been returned.
func (q *Queue) AwaitsSuccessor() bool {
	return q.activeHolder != noHolder && q.nAttached > 1 && q.nReturned > 0 && q.holders[q.activeHolder].Prefetch == mq.NoCredit
}

// consumersChanged must be called when consumers have been attached or detached, or their probation has changed.
func (q *Queue) consumersChanged() {
	if q.singleActive {
		q.electActive()
	}
}

// electActive chooses the single active consumer: the highest priority wins, then the current active
// consumer, then the oldest. A consumer that has timed out is eligible only if all have.
func (q *Queue) electActive() {
	best, a := q.standby.first(), q.activeHolder
	hasActive := a != noHolder && q.holders[a].attached
	switch {
	case best == noHolder && hasActive:
	case best == noHolder:
		q.setActive(q.nextAttached(noHolder))
	case !hasActive || q.holders[a].TimedOut || q.holders[a].Priority < q.holders[best].Priority:
		q.setActive(best)
	}
}

func (q *Queue) ensureHolder(k Key) int32 {
	if i, ok := q.byKey[k]; ok {
		return i
	}
	var i int32
	if n := len(q.freeHolders); n > 0 {
		i = q.freeHolders[n-1]
		q.freeHolders = q.freeHolders[:n-1]
	} else {
		i = int32(len(q.holders))
		q.holders = append(q.holders, holder{})
	}
	q.holders[i] = holder{Consumer: Consumer{Key: k}, suspended: slices.Contains(q.suspendedIncarnations, k.Incarnation)}
	q.byKey[k] = i
	return i
}

func (q *Queue) releaseIfUnused(i int32) {
	if h := &q.holders[i]; !h.attached && h.nHeld == 0 {
		delete(q.byKey, h.Key)
		*h = holder{}
		q.freeHolders = append(q.freeHolders, i)
	}
}

// NextPriority returns the priority of the consumer that would get the next message, if any has credit.
func (q *Queue) NextPriority() (priority int32, ok bool) {
	if i := q.preferredHolder(); i != noHolder {
		return q.holders[i].Priority, true
	}
	return 0, false
}

package dispatch

import (
	"cmp"
	"slices"

	"warren/mq"
)

// The link credit that a consumer starts with: how much may be on its way to
// its home node, or wait there for the client's socket.
const (
	LinkMessages = 2000
	LinkBytes    = 8 << 20
)

// Key names whoever holds messages: a consumer, or what a session took with
// basic.get.
type Key struct {
	Incarnation mq.IncarnationID
	Consumer    mq.ConsumerID
}

// Consumer is what a consumer asks for.
type Consumer struct {
	Key
	Prefetch  uint32 // deliveries that may be unsettled; 0 means any number, mq.NoCredit none
	NoAck     bool   // no limit by Prefetch but mq.NoCredit: the leader settles what it sends
	Exclusive bool
	Priority  int32
	Timeout   uint32 // how long it may hold a delivery, in the unit of Queue.Time; 0 means for ever
}

// Latest places a consumer's latest delivery among those of the queue's other consumers. The seq alone
// cannot: requeued messages and priorities break its order.
type Latest struct {
	Arrived uint64 // the metadata index at which the queue had come to its group
	Term    uint64 // of the leader that sent it
	Seq     mq.Seq // the highest from that leader; 0 before the first delivery
	// Lapsed says that the run of the consumer's node has ended since. Only then can one leader have
	// served another consumer of the same priority after it, and possibly with the same messages.
	Lapsed bool
}

// Before reports whether l is taken to be earlier than other.
func (l Latest) Before(other Latest) bool {
	return other.supersedes(l) || !l.supersedes(other) && l.Seq < other.Seq
}

// supersedes reports whether l is later than other, whatever their seqs are. A node of an older build
// reports only the seq, so that is unknown for its consumers.
func (l Latest) supersedes(other Latest) bool {
	if l == (Latest{Seq: l.Seq}) || other == (Latest{Seq: other.Seq}) {
		return false
	}
	c := cmp.Or(cmp.Compare(l.Arrived, other.Arrived), cmp.Compare(l.Term, other.Term))
	return c > 0 || c == 0 && !l.Lapsed && other.Lapsed
}

// holder is a consumer, or one that is gone (or was never there: basic.get)
// and still holds something. It is free when it is neither.
type holder struct {
	Consumer
	attached  bool
	suspended bool
	throttled bool
	served    bool   // got something from this leader
	age       uint64 // order of attaching
	latest    mq.Seq // see Queue.latestOf
	earlier   Latest // see Queue.WasServed
	held      int    // checked out to it
	unsettled int    // of these, that use its prefetch
	messages  int    // link credit
	bytes     int
	withheld  int // of bytes, that it may not use; see Queue.Sent

	list    heldList
	counted int // its part of Queue.credit

	queued     bool // in the ring of its level
	prev, next int32
}

// canReceive reports whether h may get a message.
func (h *holder) canReceive() bool { return !h.throttled && h.hasCredit() }

func (h *holder) hasCredit() bool {
	return h.attached && !h.suspended && h.messages > 0 && h.bytes > h.withheld && h.Prefetch != mq.NoCredit &&
		(h.Prefetch == 0 || h.NoAck || h.unsettled < int(h.Prefetch))
}

// credit is how many messages h can take at once.
func (h *holder) credit() int {
	if h.Prefetch == 0 || h.NoAck {
		return h.messages
	}
	return min(h.messages, int(h.Prefetch)-h.unsettled)
}

// maxHeld is how many deliveries h may hold, for WantReserve.
func (h *holder) maxHeld() uint64 {
	switch {
	case h.Prefetch == 0, h.NoAck:
		return LinkMessages
	case h.Prefetch == mq.NoCredit:
		return 0
	}
	return uint64(h.Prefetch)
}

// level is the ring of the able consumers of one priority, which exists while there are
// any. first is whose turn it is.
type level struct {
	priority int32
	first    int32
}

const noHolder = -1

// findLevel returns the place of a priority in q.levels.
func (q *Queue) findLevel(priority int32) (at int, found bool) {
	if len(q.levels) == 0 || q.levels[0].priority <= priority {
		return 0, len(q.levels) > 0 && q.levels[0].priority == priority
	}
	return slices.BinarySearchFunc(q.levels, priority, func(l level, p int32) int { return cmp.Compare(p, l.priority) })
}

// updateRing puts holder i into its ring, or out of it, as it is able. Whatever
// changes credit calls it.
func (q *Queue) updateRing(i int32) {
	h := &q.holders[i]
	if !h.canReceive() {
		if h.queued {
			q.dequeue(i)
		}
		return
	}
	credit := h.credit()
	q.credit, h.counted = q.credit+credit-h.counted, credit
	if h.queued {
		return
	}
	if at, found := q.findLevel(h.Priority); !found {
		h.prev, h.next = i, i
		q.levels = slices.Insert(q.levels, at, level{h.Priority, i})
	} else { // before the first: the last in turn
		first := q.levels[at].first
		h.next, h.prev = first, q.holders[first].prev
		q.holders[h.prev].next, q.holders[h.next].prev = i, i
	}
	h.queued = true
}

func (q *Queue) dequeue(i int32) {
	h := &q.holders[i]
	if at, _ := q.findLevel(h.Priority); h.next == i {
		q.levels = slices.Delete(q.levels, at, at+1)
	} else {
		q.holders[h.prev].next, q.holders[h.next].prev = h.next, h.prev
		if q.levels[at].first == i {
			q.levels[at].first = h.next
		}
	}
	q.credit -= h.counted
	h.queued, h.counted = false, 0
}

// nextHolder returns who gets the next message.
func (q *Queue) nextHolder() int32 {
	if len(q.levels) == 0 {
		return noHolder
	}
	if q.singleActive {
		// Nobody gets anything while another consumer holds something: so a switch
		// to a more urgent one waits until what the last active one holds is settled
		// or returned. One that was cancelled is not waited for.
		if a := q.active; a != noHolder && q.holders[a].queued && q.holders[a].held == q.held-q.nDetached {
			return a
		}
		return noHolder
	}
	return q.levels[0].first
}

// electActive chooses the single active consumer: the one of highest priority, and
// of these the one that is already, or else the oldest.
func (q *Queue) electActive() {
	if !q.singleActive {
		return
	}
	best, a := q.standby.first(), q.active
	if a == noHolder || !q.holders[a].attached || q.holders[a].Priority < q.holders[best].Priority {
		q.active = best
	}
}

// ensureHolder returns the place of k, made if need be.
func (q *Queue) ensureHolder(k Key) int32 {
	if i, ok := q.byKey[k]; ok {
		return i
	}
	var i int32
	if n := len(q.free); n > 0 {
		i = q.free[n-1]
		q.free = q.free[:n-1]
	} else {
		i = int32(len(q.holders))
		q.holders = append(q.holders, holder{})
	}
	q.holders[i] = holder{Consumer: Consumer{Key: k}, suspended: slices.Contains(q.suspended, k.Incarnation)}
	q.byKey[k] = i
	return i
}

// releaseIfUnused frees the place of a holder that is not needed any more.
func (q *Queue) releaseIfUnused(i int32) {
	if h := &q.holders[i]; !h.attached && h.held == 0 {
		delete(q.byKey, h.Key)
		*h = holder{}
		q.free = append(q.free, i)
	}
}

// NextPriority returns the priority of the consumer that would get the next message, if any has credit.
func (q *Queue) NextPriority() (priority int32, ok bool) {
	if i := q.nextHolder(); i != noHolder {
		return q.holders[i].Priority, true
	}
	return 0, false
}

package dispatch

import (
	"errors"
	"math"
	"slices"

	"warren/fsm/queue"
	"warren/internal/tuning"
	"warren/mq"
)

// ErrExclusive is returned by Attach if an exclusive consumer would share the queue with another consumer.
var ErrExclusive = errors.New("queue is in exclusive use")

// Live is the set of messages in the queue. Next returns the first seq at or after from.
type Live interface {
	Next(from mq.Seq) (mq.Seq, bool)
}

// Queue tracks the ready and checked-out messages of one queue. It is not safe for concurrent use.
//
// A seq is outstanding if it has an entry in slots. It is ready if it is fresh (at or after cursor, and not
// outstanding) or if its slot marks it as requeued. While a priority queue is sorted by rank (see ranks.go),
// ranks tracks the fresh seqs instead of cursor.
type Queue struct {
	// OnHold, if not nil, is called when a seq is checked out or scheduled, and when that ends.
	OnHold func(seq mq.Seq, held bool)

	linkMessages int // a consumer's initial link credit
	heldMax      int // see LimitHeld

	singleActive      bool
	cursor            mq.Seq      // all fresh (never handed out) seqs are at or after it
	undeliveredCursor mq.Seq      // see FirstUndelivered
	inherited         queue.Marks // an earlier leader may have handed out seqs up to these
	undelivered       []Range     // except these; see InheritUndelivered
	reserve           reserve
	slots             slotTable
	returns           readyHeap   // for a ranked queue, only those of the default rank
	ranks             *ranks      // nil if all messages are of one priority
	keyed             *keyed      // nil unless the queue is ordered by key
	nHeapEntries      int         // total length of the returns heaps
	nReturned         int         // outstanding and ready again
	nDeferred         int         // outstanding as deferred
	nScheduled        int         // outstanding as scheduled
	firstUnscheduled  mq.Seq      // see FirstUnscheduled
	nHeld             int         // outstanding and checked out
	nSettling         int         // held seqs that are settling or withdrawn
	nDetached         int         // held seqs whose holder is not an attached consumer
	checkoutTimes     *slotTable  // nil until SetTime is called
	now               uint32      // see SetTime
	overdue           *overdueSet // nil until a delivery times out
	pass              Pass

	byKey                 map[Key]int32 // never ranged over
	holders               []holder
	freeHolders           []int32        // unused indexes in holders
	levels                []priorityRing // highest priority last, since deliveries add and remove that level
	credit                int            // total credit of the consumers in rings
	exclusiveHolder       int32          // the exclusive consumer, or noHolder
	standby               standbyList    // empty unless singleActive
	nAttached             int
	nOnProbation          int
	lastAttachOrder       uint64
	activeHolder          int32
	lastServed            int32  // see findServed
	latestGet             mq.Seq // highest seq delivered by basic.get; see latestOf
	suspendedIncarnations []mq.IncarnationID
	throttledHolders      []int32 // indexes in holders
	unanswered            []int32 // holders whose grant may await an answer
	unannounced           []int32 // holders that may not know whether they are active
	waitAverage           waitAverage
}

// New returns a new leader's Queue for messages without priorities.
func New(singleActive bool) *Queue {
	return &Queue{singleActive: singleActive, cursor: 1, activeHolder: noHolder, exclusiveHolder: noHolder, byKey: map[Key]int32{}, linkMessages: LinkMessages, heldMax: math.MaxInt}
}

// Tune lowers the link credit. It must be called before a consumer is attached.
func (q *Queue) Tune(l *tuning.Limits) {
	q.linkMessages = tuning.Lower(l.LinkMessages, q.linkMessages)
}

// Next checks out the lowest ready seq of the first non-empty rank. Consumers of the highest priority with
// credit are served round-robin. No seq above limit, the delivered high-water mark, is picked. If
// redelivered is false, no client has received the message before.
func (q *Queue) Next(live Live, limit mq.Seq) (seq mq.Seq, k Key, noAck, redelivered, ok bool) {
	i := q.nextHolder()
	if i == noHolder {
		return 0, Key{}, false, false, false
	}
	if seq, redelivered, ok = q.pick(live, limit); !ok {
		return 0, Key{}, false, false, false
	}
	h := &q.holders[i]
	h.linkMessages--
	h.served = true
	q.reserve.deliveries++
	if h.NoAck {
		q.reserve.turnover++
	}
	q.lastServed = i
	redelivered = q.recordDelivery(i, seq) || redelivered
	q.checkOut(seq, i, h.NoAck, redelivered)
	if h.inRing { // the consumer can still receive, so move it to the end of its ring
		at, _ := q.findLevel(h.ringLevel)
		q.levels[at].first = h.next
	}
	return seq, h.Key, h.NoAck, redelivered, true
}

// Take is like Next, for a basic.get by k, and needs no credit. Even with noAck the message stays checked out
// until the leader settles it.
func (q *Queue) Take(live Live, limit mq.Seq, k Key, noAck bool) (seq mq.Seq, redelivered, ok bool) {
	if seq, redelivered, ok = q.pick(live, limit); !ok {
		return 0, false, false
	}
	q.reserve.deliveries++
	q.reserve.turnover++

	i := q.ensureHolder(k)
	redelivered = q.recordDelivery(i, seq) || redelivered
	q.checkOut(seq, i, noAck, redelivered)
	return seq, redelivered, true
}

// recordDelivery records that holder i gets seq. It reports whether seq was returned unsent and the holder
// has received a later seq meanwhile. In that case seq must be flagged as redelivered, because only a
// redelivery may arrive out of order.
func (q *Queue) recordDelivery(i int32, seq mq.Seq) bool {
	latest := q.latestOf(i)
	*latest = max(*latest, seq)
	return seq < *latest && q.slots.get(seq) == slotUnsent
}

// latestOf returns the highest seq delivered to holder i. All basic.get holders share one value, because they
// exist only while they hold messages.
func (q *Queue) latestOf(i int32) *mq.Seq {
	if h := &q.holders[i]; h.attachOrder > 0 {
		return &h.latestSeq
	}
	return &q.latestGet
}

// pick removes the first ready seq from the ready set.
func (q *Queue) pick(live Live, limit mq.Seq) (seq mq.Seq, redelivered, ok bool) {
	if q.keyed != nil {
		return q.pickKeyed(live, limit)
	}
	if q.ranks.isSorted() {
		return q.pickRanked(live, limit)
	}
	returns := q.frontOfReturns(&q.returns, live)
	if len(*returns) > 0 && (*returns)[0] < q.cursor {
		return q.pickReturned(returns, limit)
	}
	fresh, hasFresh := q.firstFresh(live)
	if len(*returns) > 0 && (!hasFresh || (*returns)[0] < fresh) {
		return q.pickReturned(returns, limit)
	}
	if !hasFresh || !q.mayHandOut(fresh, limit) {
		return 0, false, false
	}
	q.cursor = fresh + 1
	return fresh, q.IsInherited(fresh), true
}

// firstFresh returns the lowest ready seq that was never outstanding. It moves the cursor there.
func (q *Queue) firstFresh(live Live) (seq mq.Seq, ok bool) {
	seq, ok = live.Next(q.cursor)
	for ok && q.slots.get(seq) != slotNone { // claimed or withdrawn ahead of the cursor
		q.cursor = seq + 1
		seq, ok = live.Next(q.cursor)
	}
	if ok {
		q.cursor = seq
	}
	return seq, ok
}

// pickReturned pops the top of a heap, which must be ready. A seq that the leader had withdrawn may never have been
// delivered, so it is subject to limit like a fresh seq.
func (q *Queue) pickReturned(h *returnHeap, limit mq.Seq) (seq mq.Seq, redelivered, ok bool) {
	seq = (*h)[0]
	if !q.mayHandOut(seq, limit) {
		return 0, false, false
	}

	redelivered = q.slots.get(seq) != slotUnsent
	h.pop()
	q.nHeapEntries--
	q.nReturned--
	return seq, redelivered, true
}

// trimReturns pops seqs that are no longer ready because they were settled, purged or claimed.
func (q *Queue) trimReturns(h *returnHeap, live Live) {
	for len(*h) > 0 {
		seq := (*h)[0]
		if q.slots.get(seq).isReady() {
			if at, ok := live.Next(seq); ok && at == seq {
				return
			}
			q.slots.set(seq, slotNone)
			q.clearOverdue(seq)
			q.nReturned--
		}
		h.pop()
		q.nHeapEntries--
	}
}

// checkOut assigns seq to holder i. With noAck it is settling from the start, because the leader settles it.
func (q *Queue) checkOut(seq mq.Seq, i int32, noAck, redelivered bool) {
	h := &q.holders[i]
	s := holderBase + slot(i)
	if redelivered {
		s |= flagMaybeDelivered
	}
	if noAck {
		s |= flagSettling
		q.nSettling++
	} else {
		h.nUnsettled++
	}
	if !h.attached {
		q.nDetached++
	}
	if !h.isLeader() {
		q.recordHandedOut(seq)
	}
	q.slots.set(seq, s)
	q.recordCheckoutTime(seq)
	q.nHeld++
	h.nHeld++
	if !h.isLeader() {
		q.appendHeld(i, seq)
		q.endSkip(seq)
	}
	if q.OnHold != nil {
		q.OnHold(seq, true)
	}
	q.updateRing(i)
}

// checkIn undoes checkOut of a slot that is held; the caller sets the slot.
func (q *Queue) checkIn(seq mq.Seq, s slot) {
	i, _ := s.holderIndex()
	h := &q.holders[i]
	q.nHeld--
	h.nHeld--
	h.heldSeqs.checkIn(seq, h.nHeld)
	if !h.attached {
		q.nDetached--
	}
	if s&flagSettling == 0 {
		q.freePlace(h)
	} else {
		q.nSettling--
	}
	if q.OnHold != nil {
		q.OnHold(seq, false)
	}
	q.updateRing(i)
	q.releaseIfUnused(i)
}

// freePlace records that a delivery no longer counts against the prefetch of h.
func (q *Queue) freePlace(h *holder) {
	h.nUnsettled, h.idleSinceMs = h.nUnsettled-1, 0
	if h.attached {
		q.reserve.turnover++
	}
}

func (q *Queue) requeueHeld(seq mq.Seq, s slot) {
	q.checkIn(seq, s)
	q.clearCheckoutTime(seq)
	q.makeReady(seq, slotReturned)
}

// makeReady queues a seq that is not held. state is slotReturned or slotUnsent.
func (q *Queue) makeReady(seq mq.Seq, state slot) {
	q.slots.set(seq, state)
	q.nReturned++
	if q.keyed != nil {
		q.keyed.index.Return(seq)
	}
	if q.nHeapEntries > 64 && q.nHeapEntries > 2*q.nReturned {
		q.rebuildReturns()
		return
	}
	q.heapFor(seq).main.push(seq)
	q.nHeapEntries++
}

// uncountUnheld removes a slot that is not held from the counters, before its state changes.
func (q *Queue) uncountUnheld(s slot) {
	switch s {
	case slotReturned, slotUnsent:
		q.nReturned-- // the heap entry is removed lazily
	case slotDeferred:
		q.nDeferred--
	case slotScheduled:
		q.nScheduled--
	}
}

// rebuildReturns rebuilds the heaps. It is called when most of their entries are stale.
func (q *Queue) rebuildReturns() {
	q.nHeapEntries = 0
	q.returns.clear()
	q.ranks.clearReturns()
	q.slots.each(0, math.MaxUint64, func(seq mq.Seq, s slot) bool {
		if s.isReady() {
			h := q.heapFor(seq)
			h.main = append(h.main, seq) // an ascending slice is a valid heap
			q.nHeapEntries++
		}
		return true
	})
}

// MarkSettling records that a settlement of seq has arrived but is not committed. It frees the holder's prefetch
// credit; seq stays checked out.
func (q *Queue) MarkSettling(seq mq.Seq) {
	s := q.slots.get(seq)
	i, ok := s.holderIndex()
	if !ok || s&flagSettling != 0 {
		return
	}
	q.slots.set(seq, s|flagSettling)
	q.nSettling++
	q.freePlace(&q.holders[i])
	q.updateRing(i)
}

// Settled records that first..last were removed, whether or not they were handed out.
func (q *Queue) Settled(first, last mq.Seq) {
	if q.keyed != nil {
		q.ReleaseKeys(first, last)
	}
	if first == last {
		q.removeSettled(first, q.slots.get(first))
		return
	}
	q.slots.each(first, last, func(seq mq.Seq, s slot) bool {
		q.removeSettled(seq, s)
		return true
	})
}

func (q *Queue) removeSettled(seq mq.Seq, s slot) {
	switch {
	case s == slotNone:
		return
	case s < holderBase:
		q.uncountUnheld(s)
		if s == slotScheduled && q.OnHold != nil {
			q.OnHold(seq, false)
		}
	default:
		q.checkIn(seq, s)
		q.clearCheckoutTime(seq)
	}
	q.slots.set(seq, slotNone)
	q.clearOverdue(seq)
}

// Return requeues those of seqs that k holds, at their original positions and flagged as redelivered.
func (q *Queue) Return(k Key, seqs []mq.Seq) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	for _, seq := range seqs {
		// Check the slot each time: requeueing its last seq may free the holder.
		if s := q.slots.get(seq); s.isHeldBy(i) {
			q.requeueHeld(seq, s)
		}
	}
}

// ReturnUnsent is like Return, for messages that never reached k's client. A message that was not delivered before
// is not flagged as redelivered, unless it goes to a client that has already received a later message.
func (q *Queue) ReturnUnsent(k Key, seqs []mq.Seq) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	for _, seq := range seqs {
		switch s := q.slots.get(seq); {
		case !s.isHeldBy(i): // checked each time, as in Return
		case s&slotFlags == 0:
			latest := q.latestOf(i) // a client that missed this message also missed all later ones
			*latest = min(*latest, seq-1)
			q.checkIn(seq, s)
			q.clearCheckoutTime(seq)
			q.makeReady(seq, slotUnsent)
		default:
			q.requeueHeld(seq, s)
		}
	}
}

// Claim checks out to k the seqs that its node reports after a leader change or a lost connection. It skips
// seqs that are not live or have another holder, and returns how many of seqs k holds.
func (q *Queue) Claim(k Key, seqs []mq.Seq, live Live) (n int) {
	i := q.ensureHolder(k)
	for _, seq := range seqs {
		s := q.slots.get(seq)
		if holderIndex, ok := s.holderIndex(); ok {
			if holderIndex == i {
				n++
			}
			continue
		}
		if at, ok := live.Next(seq); !ok || at != seq || s == slotScheduled {
			continue
		}
		q.uncountUnheld(s)
		q.checkOut(seq, i, q.holders[i].NoAck, true)
		n++
	}
	if n > 0 {
		q.restoreActive(k)
	}
	q.releaseIfUnused(i)
	return n
}

// RecordLatestDelivery records k's latest delivery. The consumer that was served last becomes the single active
// consumer.
func (q *Queue) RecordLatestDelivery(k Key, latest Latest) {
	i, known := q.byKey[k]
	if !known || q.activeHolder == noHolder {
		return
	}
	q.holders[i].previousLatest = latest
	if !latest.Before(q.holders[q.activeHolder].previousLatest) {
		q.restoreActive(k)
	}
}

// restoreActive makes k the single active consumer, as it was under the previous leader, unless this leader
// has already delivered to the current active consumer. A consumer that holds messages was probably the
// active one. However, a formerly active consumer may still hold messages that its successor also received,
// so the latest deliveries are compared too.
func (q *Queue) restoreActive(k Key) {
	i, known := q.byKey[k]
	if !known || q.activeHolder == noHolder {
		return
	}
	h, active := &q.holders[i], &q.holders[q.activeHolder]
	if !h.attached || h.TimedOut || active.served || h.Priority < active.Priority || active.previousLatest.supersedes(h.previousLatest) {
		return
	}
	if active.nHeld == 0 || h.previousLatest.supersedes(active.previousLatest) {
		q.setActive(i)
	}
}

// Reconcile requeues the seqs that are checked out to k but missing from held: their deliveries were lost
// with a connection. Settling seqs are skipped. A node includes in held the seqs whose settlements it has not
// sent yet.
func (q *Queue) Reconcile(k Key, held []mq.Seq) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	if !slices.IsSorted(held) {
		held = slices.Sorted(slices.Values(held))
	}
	q.forEachHeld(i, func(seq mq.Seq, s slot) {
		if _, listed := slices.BinarySearch(held, seq); !listed && s&flagSettling == 0 {
			q.requeueHeld(seq, s)
		}
	})
}

// Unacked returns the number of checked-out seqs.
func (q *Queue) Unacked() int { return q.nHeld }

// NeedsPromptCommits reports whether settlements should be committed without delay. The turn of a single active consumer
// can depend on them, and a holder that is not attached may be about to leave.
func (q *Queue) NeedsPromptCommits() bool {
	_, hasActive := q.Active()
	return hasActive || q.nDetached > 0
}

// SettlingCount returns the number of checked-out seqs whose removal awaits a commit: those settled by a consumer
// or delivered without ack.
func (q *Queue) SettlingCount() int { return q.nSettling - q.Withdrawn() }

// IsHeld reports whether seq is checked out.
func (q *Queue) IsHeld(seq mq.Seq) bool {
	_, ok := q.slots.get(seq).holderIndex()
	return ok
}

// Holder returns the key that seq is checked out to, if there is one.
func (q *Queue) Holder(seq mq.Seq) (k Key, held bool) {
	i, held := q.slots.get(seq).holderIndex()
	if !held {
		return Key{}, false
	}
	return q.holders[i].Key, true
}

// HeldSeqs returns the checked-out seqs in ascending order.
func (q *Queue) HeldSeqs() []mq.Seq { return q.FirstHeld(q.nHeld) }

// HeldSeqsFunc returns the checked-out seqs for which match returns true, in ascending order.
func (q *Queue) HeldSeqsFunc(match func(mq.Seq) bool) (seqs []mq.Seq) {
	q.slots.each(0, math.MaxUint64, func(seq mq.Seq, s slot) bool {
		if s >= holderBase && match(seq) {
			seqs = append(seqs, seq)
		}
		return true
	})
	return seqs
}

// FirstHeld returns up to n of the lowest checked-out seqs.
func (q *Queue) FirstHeld(n int) []mq.Seq {
	n = min(n, q.nHeld)
	if n == 0 {
		return nil
	}
	seqs := make([]mq.Seq, 0, n)
	q.slots.each(0, math.MaxUint64, func(seq mq.Seq, s slot) bool {
		if s >= holderBase {
			seqs = append(seqs, seq)
		}
		return len(seqs) < n
	})
	return seqs
}

// DeliveryState reports whether a live seq is checked out, whether it is settling or withdrawn (leaving), and
// whether its current or next delivery is flagged as redelivered.
func (q *Queue) DeliveryState(seq mq.Seq) (held, leaving, redelivered bool) {
	s := q.slots.get(seq)
	i, held := s.holderIndex()
	switch {
	case !held:
		return false, false, s == slotReturned || s == slotDeferred || s == slotNone && q.IsInherited(seq)
	case q.holders[i].isLeader():
		return true, true, true
	}
	return true, s&flagSettling != 0, s&flagMaybeDelivered != 0
}

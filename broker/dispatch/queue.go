package dispatch

import (
	"errors"
	"math"
	"slices"

	"warren/internal/tuning"
	"warren/mq"
)

// ErrExclusive is what Attach answers when a consumer wants the queue for
// itself and has company, or another one has it for itself.
var ErrExclusive = errors.New("queue is in exclusive use")

// Live says what is in the queue: the first seq at or after from.
type Live interface {
	Next(from mq.Seq) (mq.Seq, bool)
}

// Queue is who gets what next of one queue. A live seq is ready, or it is
// checked out to exactly one Key. It belongs to one goroutine at a time.
//
// Ready are: what is at or after cursor and not outstanding, and what is
// outstanding and ready again. While a queue with ranks is sorted, these have the
// first of the two.
type Queue struct {
	// OnHold hears of each seq that is checked out, and that it is not any more. nil: nobody asks.
	OnHold func(seq mq.Seq, held bool)

	linkMessages int    // the link credit that a consumer starts with
	reserveMax   uint64 // how far WantReserve is ahead at most

	singleActive bool
	cursor       mq.Seq // nothing before it is fresh
	opened       mq.Seq // an earlier leader may have handed out up to here
	handed       mq.Seq // the highest that was checked out to a client
	out          outstanding
	returns      returns      // of the usual rank, if there are others
	ranks        *ranks       // nil if all messages are of one priority
	heaped       int          // in all heaps of returns
	nReturned    int          // outstanding and ready again
	nDeferred    int          // outstanding as deferred
	held         int          // outstanding and checked out
	nSettling    int          // of held: settling, or the leader's
	nDetached    int          // of held: to no consumer that is attached
	since        *outstanding // when it was checked out; nil if nobody asks
	now          uint32       // as Time said

	byKey     map[Key]int32 // never ranged over
	holders   []holder
	free      []int32     // of holders
	levels    []level     // highest priority first
	credit    int         // of the consumers in rings
	exclusive int32       // the consumer that has the queue for itself, or noHolder
	standby   standbyList // empty unless singleActive
	attached  int
	wanted    uint64 // sum of what the attached ones may hold
	ages      uint64
	active    int32
	fetched   mq.Seq // see latestOf
	suspended []mq.IncarnationID
	throttled []int32 // of holders
	waiting   waitAverage
}

// New returns the dispatcher of a queue for a leader that begins, for messages
// that are all of one priority.
func New(singleActive bool) *Queue {
	return &Queue{singleActive: singleActive, cursor: 1, active: noHolder, exclusive: noHolder, byKey: map[Key]int32{}, linkMessages: LinkMessages, reserveMax: reserveMax}
}

// Tune lowers the link credit and the reservation. It must be called before a consumer is attached.
func (q *Queue) Tune(l *tuning.Limits) {
	q.linkMessages = tuning.Lower(l.LinkMessages, q.linkMessages)
	q.reserveMax = tuning.Lower(l.ReserveMessages, q.reserveMax)
}

// OpenAt tells a new leader that every seq up to hw may have been handed out
// before: these are redelivered.
func (q *Queue) OpenAt(hw mq.Seq) { q.opened = max(q.opened, hw) }

// HandedOut is the highest seq that this leader or an earlier one may have handed out, and no more
// than limit, the delivered high-water mark.
func (q *Queue) HandedOut(limit mq.Seq) mq.Seq { return min(limit, max(q.opened, q.handed)) }

// Next picks the message that comes next and who gets it, and checks it out:
// the lowest ready seq of the first rank that has any, to the consumers of the
// highest priority that has credit, in turn. It picks no fresh seq above limit, the delivered high-water
// mark. redelivered=false is the promise that nobody has had it before.
func (q *Queue) Next(live Live, limit mq.Seq) (seq mq.Seq, k Key, noAck, redelivered, ok bool) {
	i := q.nextHolder()
	if i == noHolder {
		return 0, Key{}, false, false, false
	}
	if seq, redelivered, ok = q.pick(live, limit); !ok {
		return 0, Key{}, false, false, false
	}
	h := &q.holders[i]
	h.messages--
	h.served = true
	redelivered = q.recordDelivery(i, seq) || redelivered
	q.checkOut(seq, i, h.NoAck, redelivered)
	if h.queued { // still able: to the end of its ring
		at, _ := q.findLevel(h.Priority)
		q.levels[at].first = h.next
	}
	return seq, h.Key, h.NoAck, redelivered, true
}

// Take picks like Next, for a basic.get of k: no credit is needed. With noAck
// too it is checked out until the leader has settled it.
func (q *Queue) Take(live Live, limit mq.Seq, k Key, noAck bool) (seq mq.Seq, redelivered, ok bool) {
	if seq, redelivered, ok = q.pick(live, limit); !ok {
		return 0, false, false
	}
	i := q.ensureHolder(k)
	redelivered = q.recordDelivery(i, seq) || redelivered
	q.checkOut(seq, i, noAck, redelivered)
	return seq, redelivered, true
}

// recordDelivery notes that holder i gets seq. It reports whether seq was away while the holder got a
// later one: only a redelivery may come out of order.
func (q *Queue) recordDelivery(i int32, seq mq.Seq) bool {
	latest := q.latestOf(i)
	*latest = max(*latest, seq)
	return seq < *latest && q.out.get(seq) == unsent
}

// latestOf is the highest seq that the client of holder i has got. All of basic.get share one,
// since their holders last only while they hold something.
func (q *Queue) latestOf(i int32) *mq.Seq {
	if h := &q.holders[i]; h.age > 0 {
		return &h.latest
	}
	return &q.fetched
}

// pick finds the ready seq that comes first and takes it off what is ready.
func (q *Queue) pick(live Live, limit mq.Seq) (seq mq.Seq, redelivered, ok bool) {
	if q.ranks.isSorted() {
		return q.pickRanked(live, limit)
	}
	q.trimReturns(&q.returns, live)
	if len(q.returns) > 0 && q.returns[0] < q.cursor {
		return q.pickReturned(&q.returns, limit)
	}
	fresh, any := q.firstFresh(live)
	if len(q.returns) > 0 && (!any || q.returns[0] < fresh) {
		return q.pickReturned(&q.returns, limit)
	}
	if !any || fresh > limit {
		return 0, false, false
	}
	q.cursor = fresh + 1
	return fresh, fresh <= q.opened, true
}

// firstFresh finds the lowest ready seq that has not been outstanding, and moves the
// cursor there, so that WantReserve asks for enough.
func (q *Queue) firstFresh(live Live) (seq mq.Seq, ok bool) {
	seq, ok = live.Next(q.cursor)
	for ok && q.out.get(seq) != none { // claimed or withdrawn before the cursor came by
		q.cursor = seq + 1
		seq, ok = live.Next(q.cursor)
	}
	if ok {
		q.cursor = seq
	}
	return seq, ok
}

// pickReturned takes the first of a heap, which is ready. One that was withdrawn and kept may
// never have been delivered, and waits for the mark as a fresh one does.
func (q *Queue) pickReturned(h *returns, limit mq.Seq) (seq mq.Seq, redelivered, ok bool) {
	seq = (*h)[0]
	if redelivered = q.out.get(seq) != unsent; !redelivered && seq > limit {
		return 0, false, false
	}
	h.pop()
	q.heaped--
	q.nReturned--
	return seq, redelivered, true
}

// trimReturns takes seqs off the top of a heap that are not ready: settled or
// purged meanwhile, or claimed.
func (q *Queue) trimReturns(h *returns, live Live) {
	for len(*h) > 0 {
		seq := (*h)[0]
		if q.out.get(seq).ready() {
			if at, ok := live.Next(seq); ok && at == seq {
				return
			}
			q.out.set(seq, none)
			q.nReturned--
		}
		h.pop()
		q.heaped--
	}
}

// checkOut notes that holder i has seq. What it has without ack counts as
// settling from the start: the leader settles it. before says that somebody may
// have had it.
func (q *Queue) checkOut(seq mq.Seq, i int32, noAck, redelivered bool) {
	h := &q.holders[i]
	s := holderBase + slot(i)
	if redelivered {
		s |= maybeDelivered
	}
	if noAck {
		s |= settling
		q.nSettling++
	} else {
		h.unsettled++
	}
	if !h.attached {
		q.nDetached++
	}
	if !h.isLeader() {
		q.handed = max(q.handed, seq)
	}
	q.out.set(seq, s)
	q.recordCheckoutTime(seq)
	q.held++
	h.held++
	q.appendHeld(i, seq)
	if q.OnHold != nil {
		q.OnHold(seq, true)
	}
	q.updateRing(i)
}

// checkIn undoes checkOut of a slot that is held; the caller sets the slot.
func (q *Queue) checkIn(seq mq.Seq, s slot) {
	i, _ := s.held()
	h := &q.holders[i]
	q.held--
	h.held--
	h.list.checkIn(seq, h.held)
	if !h.attached {
		q.nDetached--
	}
	if s&settling == 0 {
		h.unsettled--
	} else {
		q.nSettling--
	}
	if q.OnHold != nil {
		q.OnHold(seq, false)
	}
	q.updateRing(i)
	q.releaseIfUnused(i)
}

// requeueHeld makes a held seq ready again.
func (q *Queue) requeueHeld(seq mq.Seq, s slot) {
	q.checkIn(seq, s)
	q.clearCheckoutTime(seq)
	q.makeReady(seq, returned)
}

// makeReady makes a seq that nobody holds ready again, as returned or unsent.
func (q *Queue) makeReady(seq mq.Seq, as slot) {
	q.out.set(seq, as)
	q.nReturned++
	if q.heaped > 64 && q.heaped > 2*q.nReturned {
		q.rebuildReturns()
		return
	}
	q.heapFor(seq).push(seq)
	q.heaped++
}

// uncountUnheld counts a slot that nobody holds out, before it becomes another.
func (q *Queue) uncountUnheld(s slot) {
	switch s {
	case returned, unsent:
		q.nReturned-- // the heap finds out by itself
	case deferred:
		q.nDeferred--
	}
}

// rebuildReturns makes the heaps anew when most of them is not ready any more.
func (q *Queue) rebuildReturns() {
	q.returns, q.heaped = q.returns[:0], 0
	q.ranks.clearReturns()
	q.out.each(0, math.MaxUint64, func(seq mq.Seq, s slot) bool {
		if s.ready() {
			h := q.heapFor(seq)
			*h = append(*h, seq) // ascending: a heap as it is
			q.heaped++
		}
		return true
	})
}

// Settling hears that the settlement of seq has come in and is not committed
// yet: its holder's prefetch credit is free, but it stays checked out.
func (q *Queue) Settling(seq mq.Seq) {
	s := q.out.get(seq)
	i, ok := s.held()
	if !ok || s&settling != 0 {
		return
	}
	q.out.set(seq, s|settling)
	q.nSettling++
	q.holders[i].unsettled--
	q.updateRing(i)
}

// Settled hears that first..last are gone for good, whether or not they were
// ever handed out.
func (q *Queue) Settled(first, last mq.Seq) {
	if first == last {
		q.removeSettled(first, q.out.get(first))
		return
	}
	q.out.each(first, last, func(seq mq.Seq, s slot) bool {
		q.removeSettled(seq, s)
		return true
	})
}

func (q *Queue) removeSettled(seq mq.Seq, s slot) {
	switch {
	case s == none:
		return
	case s < holderBase:
		q.uncountUnheld(s)
	default:
		q.checkIn(seq, s)
		q.clearCheckoutTime(seq)
	}
	q.out.set(seq, none)
}

// Return makes what k holds of seqs ready again, at its place and redelivered.
func (q *Queue) Return(k Key, seqs []mq.Seq) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	for _, seq := range seqs {
		// Looked at anew each time: with its last seq the holder itself may go.
		if s := q.out.get(seq); s.isHeldBy(i) {
			q.requeueHeld(seq, s)
		}
	}
}

// Unsent is Return for what k's client never got: what nobody had before k is
// as if it had not been handed out, except to a client that gets a later message first.
func (q *Queue) Unsent(k Key, seqs []mq.Seq) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	for _, seq := range seqs {
		switch s := q.out.get(seq); {
		case !s.isHeldBy(i): // looked at anew each time, as in Return
		case s&slotFlags == 0:
			latest := q.latestOf(i) // a client that has not got this one has got none after it
			*latest = min(*latest, seq-1)
			q.checkIn(seq, s)
			q.clearCheckoutTime(seq)
			q.makeReady(seq, unsent)
		default:
			q.requeueHeld(seq, s)
		}
	}
}

// Claim checks out to k what its node says that k holds (the leader is new, or
// the connection was lost), except what is not live or somebody else holds. It
// returns how many of seqs k holds now.
func (q *Queue) Claim(k Key, seqs []mq.Seq, live Live) (n int) {
	i := q.ensureHolder(k)
	for _, seq := range seqs {
		s := q.out.get(seq)
		if by, ok := s.held(); ok {
			if by == i {
				n++
			}
			continue
		}
		if at, ok := live.Next(seq); !ok || at != seq {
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

// WasServed hears that k has had deliveries up to latest. Of several such consumers, the one that
// was served last is taken for the single active consumer.
func (q *Queue) WasServed(k Key, latest Latest) {
	i, known := q.byKey[k]
	if !known || q.active == noHolder {
		return
	}
	q.holders[i].earlier = latest
	if !latest.Before(q.holders[q.active].earlier) {
		q.restoreActive(k)
	}
}

// restoreActive makes k the single active consumer, as it was under the leader before, unless this
// leader has served another one. A consumer that holds something is likely to have been the active one,
// but a former one may still hold the messages that its successor has got as well.
func (q *Queue) restoreActive(k Key) {
	i, known := q.byKey[k]
	if !known || q.active == noHolder {
		return
	}
	h, active := &q.holders[i], &q.holders[q.active]
	if !h.attached || active.served || h.Priority < active.Priority || active.earlier.supersedes(h.earlier) {
		return
	}
	if active.held == 0 || h.earlier.supersedes(active.earlier) {
		q.active = i
	}
}

// Reconcile makes ready again what k is said to hold here and does not list:
// a delivery that was lost with a connection. What k has settled is left
// alone, if the settlement has come in; a node lists what it has settled and
// not sent yet.
func (q *Queue) Reconcile(k Key, held []mq.Seq) {
	i, ok := q.byKey[k]
	if !ok {
		return
	}
	if !slices.IsSorted(held) {
		held = slices.Sorted(slices.Values(held))
	}
	q.forEachHeld(i, func(seq mq.Seq, s slot) {
		if _, listed := slices.BinarySearch(held, seq); !listed && s&settling == 0 {
			q.requeueHeld(seq, s)
		}
	})
}

// Unacked is how many seqs are checked out.
func (q *Queue) Unacked() int { return q.held }

// Leaving is how many of them are as good as gone: settled by their consumers,
// or handed out without ack, and that is not committed yet.
func (q *Queue) Leaving() int { return q.nSettling - q.Withdrawn() }

// Held reports whether seq is checked out.
func (q *Queue) Held(seq mq.Seq) bool {
	_, ok := q.out.get(seq).held()
	return ok
}

// Holder returns the key that seq is checked out to, if there is one.
func (q *Queue) Holder(seq mq.Seq) (k Key, held bool) {
	i, held := q.out.get(seq).held()
	if !held {
		return Key{}, false
	}
	return q.holders[i].Key, true
}

// HeldSeqs returns what is checked out, in ascending order.
func (q *Queue) HeldSeqs() []mq.Seq { return q.FirstHeld(q.held) }

// FirstHeld returns the first n of what is checked out, or all if that is less.
func (q *Queue) FirstHeld(n int) []mq.Seq {
	n = min(n, q.held)
	if n == 0 {
		return nil
	}
	seqs := make([]mq.Seq, 0, n)
	q.out.each(0, math.MaxUint64, func(seq mq.Seq, s slot) bool {
		if s >= holderBase {
			seqs = append(seqs, seq)
		}
		return len(seqs) < n
	})
	return seqs
}

// Standing is who has a live seq: nobody, a consumer, or with leaving one who is done
// with it. before says whether who gets it next hears that it is redelivered, or who has
// it has heard so.
func (q *Queue) Standing(seq mq.Seq) (held, leaving, redelivered bool) {
	s := q.out.get(seq)
	i, held := s.held()
	switch {
	case !held:
		return false, false, s == returned || s == deferred || s == none && seq <= q.opened
	case q.holders[i].isLeader():
		return true, true, true
	}
	return true, s&settling != 0, s&maybeDelivered != 0
}

package dispatch

import "math"

// A consumer is on probation after a delivery has timed out. It may hang, be slow, or have forgotten that one
// delivery, and only its next settlement tells which. These rules are safe in all three cases:
//
//   - It ranks below all other consumers, and skips the messages that have timed out (overdue.go), because it may
//     still be working on them.
//   - Its prefetch count bounds all other rules, and includes its overdue deliveries (prefetchcount.go).
//   - While it is silent and others respond, it gets only single messages, called probes.
//   - If no consumer responds, each uses its free places, so that the queue does not stop.
//
// The probation ends when the consumer has settled all overdue deliveries, or at the review that follows a
// settlement in time. Any other review that finds waiting messages allows a probe, which may be a message that has
// timed out. It also doubles the time until the next review, so a long job is repeated only a few times.

// probation is a holder's state since its last timeout.
type probation struct {
	active       bool
	settlesLate  bool   // its latest settlement was late, and came after the last review
	isLastResort bool   // Queue.allTimedOut
	keepsOrder   bool   // Queue.singleActive
	mayProbe     bool   // it may get one delivery, regardless of its places
	mayRepeat    bool   // that delivery may be a message that has timed out
	probes       uint8  // the number that reviews have allowed since its last settlement in time
	since        uint32 // the start of the wait for the next review
}

// The rings of consumers on probation, below those of all priorities.
const (
	levelSkipping = math.MinInt64 + iota
	levelRepeating
	levelResponding
)

// probesMax keeps the time of a review from overflowing.
const probesMax = 24

// level returns the priority of the ring to which h belongs.
func (h *holder) level() int64 {
	switch {
	case !h.probation.active:
		return int64(h.Priority)
	case !h.TimedOut:
		return levelResponding
	case h.probation.mayRepeat:
		return levelRepeating
	}
	return levelSkipping
}

// placesAfterTimeout returns how many more messages a consumer that has timed out may hold. limit is its prefetch.
func (h *holder) placesAfterTimeout(limit int) int {
	places := 0
	switch p := &h.probation; {
	case p.settlesLate && h.Grant.Version > 0:
		// Late settlements do not count in AMQP 1.0, so a delivery that waits behind overdue ones would be wasted.
	case p.settlesLate && p.keepsOrder:
		// It would get copies of the messages that it is working on.
	case p.settlesLate:
		places = h.freePlaces(limit)
	case p.isLastResort && p.keepsOrder: // the first place may go to a message that it never settles
		places = max(h.freePlaces(limit), min(limit, 2)-h.nUnsettled)
	case p.isLastResort:
		places = max(h.freePlaces(limit), 1-h.nUnsettled)
	}
	if h.probation.mayProbe {
		return max(places, 1)
	}
	return places
}

// freePlaces is bounded even without a prefetch limit, because the consumer's node remembers each overdue delivery.
func (h *holder) freePlaces(limit int) int {
	return min(limit, LinkMessages) - h.nUnsettled - int(h.Overdue)
}

// changeProbation calls change for an attached consumer, and updates all state that depends on its probation.
func (q *Queue) changeProbation(k Key, change func(*holder)) {
	i, ok := q.byKey[k]
	if !ok || !q.holders[i].attached {
		return
	}
	q.removeFromTotals(i)
	change(&q.holders[i])
	q.addToTotals(i)
	q.updateRing(i)
	q.consumersChanged()
}

// RecordTimeout records that a number of k's deliveries have timed out at the present time.
func (q *Queue) RecordTimeout(k Key, deliveries int) {
	q.changeProbation(k, func(h *holder) {
		h.reconsiderForgetful()
		h.lastTimeout = q.now
		h.Overdue = uint32(min(int64(h.Overdue)+int64(deliveries), math.MaxInt32))
		if !h.TimedOut {
			h.probation.mayProbe = !h.probation.settlesLate && h.freePlaces(h.prefetchLimit()) > 0
		}
		h.beginProbation(q.now)
	})
	active, ok := q.Active()
	if ok && active == k {
		q.rotateSilentActive()
	}
}

func (h *holder) beginProbation(now uint32) {
	h.TimedOut = true
	if !h.probation.active {
		h.probation.active, h.probation.since = true, now
	}
}

// endProbation remembers whether the consumer is slow, because its next job will probably time out too.
func (h *holder) endProbation() {
	h.TimedOut = false
	h.freeOverduePlaces()
	h.probation = probation{settlesLate: h.probation.settlesLate, probes: h.probation.probes}
}

// Response is what a consumer's node reports about a settlement after a timeout.
type Response struct {
	Late    uint32 // the overdue deliveries that were settled; 0 if the settlement came in time
	Overdue uint32 // those that remain
	// LastTimeout is the time of the consumer's latest timeout that its node knew of, or 0 if it does not tell.
	LastTimeout uint32
}

// RecordResponse records a settlement by a consumer that has timed out.
func (q *Queue) RecordResponse(k Key, r Response) {
	q.changeProbation(k, func(h *holder) {
		// A response that has crossed the notice of another timeout does not count those deliveries.
		isOutdated := r.LastTimeout != 0 && h.lastTimeout != 0 && r.LastTimeout != h.lastTimeout
		if isOutdated {
			r.Overdue = h.Overdue - min(r.Late, h.Overdue)
		}
		h.Overdue, h.silentSinceMs = r.Overdue, 0

		switch {
		case r.Late > 0:
			q.lastLateSettlement = q.now
			h.recordLateSettlement(q.now)
		case !isOutdated:
			h.recordSettlementInTime()
		}
	})
}

func (h *holder) recordSettlementInTime() {
	h.TimedOut = false
	h.freeOverduePlaces()
	if h.probation.active {
		h.probation = probation{active: true, since: h.probation.since}
	}
}

func (h *holder) recordLateSettlement(now uint32) {
	h.forgetful = forgetfulness{}
	h.probation = probation{settlesLate: true, probes: h.probation.probes}
	if h.Overdue == 0 || h.Timeout == 0 {
		h.endProbation()
	} else {
		h.beginProbation(now)
	}
}

// HasProbation reports whether a consumer is on probation. The caller must then deliver in all passes.
func (q *Queue) HasProbation() bool { return q.nOnProbation > 0 }

// NeedsReviews reports whether the caller must call ReviewProbations, about once in each timeout.
func (q *Queue) NeedsReviews() bool { return q.HasProbation() || q.nWithOverdue > 0 }

// ReviewProbations makes the reviews that are due. messagesWait is set if no consumer takes the ready messages.
func (q *Queue) ReviewProbations(messagesWait bool) {
	if messagesWait {
		q.releaseForgotten()
	}

	for i := 0; i < len(q.holders) && q.HasProbation(); i++ {
		h := &q.holders[i]
		waited, timeout := uint64(q.now-h.probation.since), uint64(h.Timeout)
		switch {
		case !h.probation.active || waited < timeout:
		case waited >= timeout<<h.probation.probes:
			q.changeProbation(h.Key, func(h *holder) { h.review(q.now, messagesWait) })
		case messagesWait && q.hasUntried() && h.nHeld == 0 && !h.probation.settlesLate: // it may be the work of a consumer that hangs
			q.changeProbation(h.Key, (*holder).allowRepeat)
		}
	}
}

func (h *holder) review(now uint32, messagesWait bool) {
	p := &h.probation
	switch {
	case !h.TimedOut:
		h.endProbation()
	case p.settlesLate, messagesWait && !p.mayRepeat:
		if p.keepsOrder && !p.settlesLate { // a single probe would always be the same message
			h.freeOverduePlaces()
		}
		p.settlesLate, p.probes, p.since = false, min(p.probes+1, probesMax), now
		h.allowRepeat()
	}
}

func (h *holder) allowRepeat() { h.probation.mayProbe, h.probation.mayRepeat = true, true }

// updateLastResort changes the places of the consumers that have timed out, when the first other consumer has
// come or the last has gone.
func (q *Queue) updateLastResort() {
	allTimedOut := q.nTimedOut > 0 && q.nTimedOut == q.nAttached
	if allTimedOut == q.allTimedOut {
		return
	}
	q.allTimedOut = allTimedOut
	for i := range q.holders {
		q.updateRing(int32(i))
	}
}

// ReachNewMessages frees the places of a single active consumer that has timed out, if it then gets beyond the
// messages that it has had, which it cannot skip. count is the number of live messages.
func (q *Queue) ReachNewMessages(count uint64) {
	if q.activeHolder == noHolder {
		return
	}
	h := &q.holders[q.activeHolder]
	hasNew := count > uint64(q.nReturned+q.nHeld+q.nDeferred)
	reachesNew := hasNew && q.nReturned+h.nUnsettled < min(h.prefetchLimit(), LinkMessages)
	if reachesNew && h.Overdue > 0 {
		q.changeProbation(h.Key, (*holder).freeOverduePlaces)
	}
}

// rotateSilentActive handles a timeout of a single active consumer that no responding consumer could replace.
// Another silent one gets its turn.
func (q *Queue) rotateSilentActive() {
	active := &q.holders[q.activeHolder]
	if active.nHeld == 0 && !active.probation.settlesLate {
		q.setActive(q.nextAttached(q.activeHolder))
	}
}

// nextAttached returns the first attached holder after i, in a circle, or noHolder.
func (q *Queue) nextAttached(i int32) int32 {
	for n := 0; n < len(q.holders) && q.nAttached > 0; n++ {
		i = (i + 1) % int32(len(q.holders))
		if q.holders[i].attached {
			return i
		}
	}
	return noHolder
}

package dispatch

import "math"

// A delivery is overdue from its timeout until its consumer settles it. That consumer may hang, be slow, or have forgotten
// the delivery, so it is on probation:
//
//  1. Its overdue deliveries keep their places in its prefetch count, it ranks last, and it skips the messages that have
//     timed out lately (overdue.go).
//  2. Until it settles a delivery in time, it gets one message at a time.
//  3. If all consumers are on probation, ForgottenAfter timeouts without news show that it forgets deliveries, and they keep
//     no places until it settles one late.
//
// A single active consumer must not skip, so it gets no message instead of one at a time.

// ForgottenAfter is a number of consumer timeouts.
const ForgottenAfter = 10

// probation is what a leader has concluded from a holder's timeouts.
type probation struct {
	lastNews    uint32 // the time of its latest timeout or late settlement, or of its Attach
	lastTimeout uint32 // since its Attach, or 0
	isForgetful bool
	keepsOrder  bool // Queue.singleActive
}

// The rings of consumers on probation, below those of all priorities.
const (
	levelTimedOut = math.MinInt64 + iota
	levelResponding
)

func (h *holder) isOnProbation() bool { return h.TimedOut || h.Overdue > 0 || h.probation.isForgetful }

// level returns the priority of the ring to which h belongs.
func (h *holder) level() int64 {
	switch {
	case !h.isOnProbation():
		return int64(h.Priority)
	case h.TimedOut:
		return levelTimedOut
	}
	return levelResponding
}

// placesOnProbation returns how many more messages the probation allows h to hold.
func (h *holder) placesOnProbation() int {
	places := math.MaxInt
	if h.keepsPlaces() {
		places = int(min(h.Prefetch, math.MaxInt32)) - h.nUnsettled - int(h.Overdue)
	}

	switch p := &h.probation; {
	case !h.TimedOut, p.keepsOrder && p.isForgetful:
		return places
	case p.keepsOrder:
		return 0
	}
	return min(places, 1-h.nUnsettled)
}

func (h *holder) keepsPlaces() bool {
	return h.Prefetch != 0 && h.Timeout != 0 && !h.probation.isForgetful
}

// KeepsPlaces reports whether each delivery to k counts against its prefetch count until k settles it.
func (q *Queue) KeepsPlaces(k Key) bool {
	i, known := q.byKey[k]
	return known && q.holders[i].keepsPlaces()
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

func (h *holder) endProbation() { h.TimedOut, h.Overdue, h.probation = false, 0, probation{} }

// RecordTimeout records that a number of k's deliveries have timed out at the present time.
func (q *Queue) RecordTimeout(k Key, deliveries int) {
	q.changeProbation(k, func(h *holder) {
		h.TimedOut, h.Overdue = true, uint32(min(int64(h.Overdue)+int64(deliveries), math.MaxInt32))
		h.probation = probation{lastNews: q.now, lastTimeout: q.now, isForgetful: h.probation.isForgetful}
	})

	// No responding consumer has replaced it, so another that has timed out gets its turn.
	if active, ok := q.Active(); ok && active == k && q.holders[q.activeHolder].nHeld == 0 {
		q.setActive(q.nextAttached(q.activeHolder))
	}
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
		lastTimeout := h.probation.lastTimeout
		isOutdated := r.LastTimeout != 0 && lastTimeout != 0 && r.LastTimeout != lastTimeout
		if isOutdated {
			r.Overdue = h.Overdue - min(r.Late, h.Overdue)
		}
		h.Overdue, h.silentSinceMs = r.Overdue, 0

		switch {
		case h.Timeout == 0:
			h.endProbation()
		case r.Late > 0:
			h.TimedOut, h.probation = h.Overdue > 0, probation{lastNews: q.now, lastTimeout: lastTimeout}
		case !isOutdated:
			h.TimedOut = false
		}
	})
}

// HasProbation reports whether a consumer is on probation. The caller must then deliver in all passes, and call
// ReviewProbations about once in each timeout.
func (q *Queue) HasProbation() bool { return q.nOnProbation > 0 }

// ReviewProbations ends the skips that are due, and finds the consumers that have forgotten deliveries.
func (q *Queue) ReviewProbations() {
	q.endDueSkips()
	if q.nOnProbation < q.nAttached && !q.singleActive {
		return
	}

	for i := range q.holders {
		h := &q.holders[i]
		isDue := uint64(q.now-h.probation.lastNews) >= ForgottenAfter*uint64(h.Timeout)
		if isDue && h.isOnProbation() && !h.probation.isForgetful {
			q.changeProbation(h.Key, func(h *holder) { h.probation.isForgetful = true })
		}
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

package dispatch

import (
	"math"

	"warren/mq"
)

// A delivery that has timed out may still be running, so it keeps its place in the consumer's prefetch count until the
// client settles it. No rule of the probation exceeds that count.
//
// A client that has forgotten a delivery never settles it, and looks the same as one that is still working. If such
// deliveries took all places, the queue would stop for good. So a consumer counts as forgetful, and its overdue
// deliveries keep no places, once the queue has no other way to go on: messages wait, no consumer responds, and nothing
// has been settled late for ForgottenAfter timeouts since this consumer's latest.
//
// That judgement covers the repetitions of the forgotten messages. A new message that times out may be a long job, and
// keeps its place, unless the consumer has been judged twice. One late settlement shows that it is only slow after all.

// ForgottenAfter is a number of consumer timeouts.
const ForgottenAfter = 10

// forgetfulness is what a leader has concluded from the deliveries that a consumer has never settled.
type forgetfulness struct {
	applies     bool  // its overdue deliveries keep no places
	judgements  uint8 // how often it was judged forgetful since its last late settlement, up to 2
	timedOutNew bool  // a message has just timed out on its first delivery
}

// keepsPlaces reports whether the overdue deliveries of h count against its prefetch count until it settles them.
func (h *holder) keepsPlaces() bool { return h.Prefetch != 0 && h.Timeout != 0 && !h.forgetful.applies }

// KeepsPlaces reports whether each delivery to k counts against its prefetch count until k settles it.
func (q *Queue) KeepsPlaces(k Key) bool {
	i, known := q.byKey[k]
	return known && q.holders[i].keepsPlaces()
}

// placesInCount returns how many more deliveries the prefetch count of h allows, beside its overdue ones.
func (h *holder) placesInCount() int {
	if h.Overdue == 0 || !h.keepsPlaces() {
		return math.MaxInt
	}
	return int(min(h.Prefetch, math.MaxInt32)) - h.nUnsettled - int(h.Overdue)
}

// freeOverduePlaces lets h use the places of its overdue deliveries, unless that could exceed its prefetch count.
func (h *holder) freeOverduePlaces() {
	if !h.keepsPlaces() {
		h.Overdue = 0
	}
}

// setPrefetch also remembers the count through a pause. A channel pauses its consumers often to keep its global count.
func (h *holder) setPrefetch(prefetch uint32) {
	h.Prefetch = prefetch
	if prefetch != mq.NoCredit {
		h.unpausedPrefetch = prefetch
	}
}

func (h *holder) isFullOfOverdue() bool {
	return h.keepsPlaces() && h.unpausedPrefetch != 0 && h.Overdue >= h.unpausedPrefetch
}

// releaseForgotten lets a queue go on whose messages wait only because of deliveries that seem to be forgotten.
func (q *Queue) releaseForgotten() {
	for i := range q.holders {
		h := &q.holders[i]
		isServed := h.attached && (!q.singleActive || int32(i) == q.activeHolder)
		if isServed && !h.TimedOut && !h.isFullOfOverdue() {
			return
		}
	}

	for i := range q.holders {
		h := &q.holders[i]
		silence := uint64(q.now - max(h.attachedAt, h.lastTimeout, q.lastLateSettlement))
		if h.isFullOfOverdue() && silence >= ForgottenAfter*uint64(h.Timeout) {
			q.changeProbation(h.Key, (*holder).markForgetful)
		}
	}
}

func (h *holder) markForgetful() {
	h.forgetful = forgetfulness{applies: true, judgements: min(h.forgetful.judgements+1, 2)}
	h.Overdue = 0
	if h.TimedOut {
		h.allowRepeat()
	}
}

// reconsiderForgetful precedes the counting of new overdue deliveries.
func (h *holder) reconsiderForgetful() {
	f := &h.forgetful
	if f.applies && f.timedOutNew && f.judgements == 1 {
		f.applies, h.Overdue = false, 0
	}
	f.timedOutNew = false
}

package dispatch

import "math"

// A delivery that has timed out may still be running, so it keeps its place in the consumer's prefetch count until the
// client settles it. No rule of the probation exceeds that count.
//
// A client that has forgotten a delivery never settles it, and looks the same as one that is still working. If such
// deliveries took all places, the queue would stop for good. So a consumer counts as forgetful, and its overdue
// deliveries keep no places, once the queue has no other way to go on: messages wait, no consumer responds, and none has
// settled an overdue delivery for forgottenAfter timeouts. One late settlement shows that it is only slow after all.

// forgottenAfter is a number of consumer timeouts.
const forgottenAfter = 10

// keepsPlaces reports whether the overdue deliveries of h count against its prefetch count until it settles them.
func (h *holder) keepsPlaces() bool { return h.Prefetch != 0 && h.Timeout != 0 && !h.isForgetful }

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

func (h *holder) isFullOfOverdue() bool { return h.keepsPlaces() && h.Overdue >= h.Prefetch }

// releaseForgotten lets a queue go on whose messages wait only because of deliveries that seem to be forgotten.
func (q *Queue) releaseForgotten() {
	for i := range q.holders {
		h := &q.holders[i]
		responds := h.attached && !h.TimedOut && !h.isFullOfOverdue()
		if responds {
			return
		}
	}

	for i := range q.holders {
		h := &q.holders[i]
		silence := uint64(q.now - max(h.overdueSince, q.lastLateSettlement))
		if h.isFullOfOverdue() && silence >= forgottenAfter*uint64(h.Timeout) {
			q.changeProbation(h.Key, (*holder).markForgetful)
		}
	}
}

func (h *holder) markForgetful() {
	h.isForgetful, h.Overdue = true, 0
	if h.TimedOut {
		h.allowRepeat()
	}
}

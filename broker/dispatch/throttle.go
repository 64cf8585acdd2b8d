package dispatch

// A consumer is throttled while its node accepts no more deliveries. It keeps its credit; messages go to
// other consumers or wait.

// NextConsumer returns the consumer that would get the next message.
func (q *Queue) NextConsumer() (k Key, ok bool) {
	if i := q.nextHolder(); i != noHolder {
		return q.holders[i].Key, true
	}
	return Key{}, false
}

// Throttle skips a consumer until Unthrottle.
func (q *Queue) Throttle(k Key) {
	if i, ok := q.byKey[k]; ok && !q.holders[i].throttled {
		q.holders[i].throttled = true
		q.throttledHolders = append(q.throttledHolders, i)
		q.updateRing(i)
	}
}

// Unthrottle resumes deliveries to all throttled consumers, in their previous order.
func (q *Queue) Unthrottle() {
	for _, i := range q.throttledHolders {
		if h := &q.holders[i]; h.throttled { // otherwise the consumer is gone
			h.throttled = false
			q.updateRing(i)
		}
	}
	q.throttledHolders = q.throttledHolders[:0]
}

// ThrottledCanTakeAll reports whether the throttled consumers have credit for all ready messages. count is the
// number of live messages.
func (q *Queue) ThrottledCanTakeAll(count uint64) bool {
	credit := uint64(0)
	for _, i := range q.throttledHolders {
		if h := &q.holders[i]; h.throttled && h.hasCredit() {
			credit += uint64(h.credit())
			if credit+uint64(q.nHeld+q.nDeferred) >= count {
				return true
			}
		}
	}
	return false
}

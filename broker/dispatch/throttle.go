package dispatch

// A consumer whose node takes no more deliveries for the moment is throttled: it keeps its credit, and the
// messages go to other consumers or wait.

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
		q.throttled = append(q.throttled, i)
		q.updateRing(i)
	}
}

// Unthrottle lets all throttled consumers take their turns again, in the same order.
func (q *Queue) Unthrottle() {
	for _, i := range q.throttled {
		if h := &q.holders[i]; h.throttled { // otherwise the consumer is gone
			h.throttled = false
			q.updateRing(i)
		}
	}
	q.throttled = q.throttled[:0]
}

// ThrottledTakeAll reports whether throttled consumers have credit for all ready messages, of count live ones.
func (q *Queue) ThrottledTakeAll(count uint64) bool {
	credit := uint64(0)
	for _, i := range q.throttled {
		if h := &q.holders[i]; h.throttled && h.hasCredit() {
			if credit += uint64(h.credit()); credit+uint64(q.held+q.nDeferred) >= count {
				return true
			}
		}
	}
	return false
}

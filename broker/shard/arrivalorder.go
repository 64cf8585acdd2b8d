package shard

// Messages that are committed together have the same result as messages that arrive one by one. Priorities
// could break that rule: a later, more urgent message would overtake one for which a consumer was waiting,
// or a length limit would drop it instead. The leader therefore dispatches before each change of priority.

// noteRankedArrival records that a queue with priorities got a message.
func (dv *deliveries) noteRankedArrival(q *leaderQueue) {
	if q.length.arrivals == 1 && (q.dispatcher.CanDeliver() || q.rules.DropsHead()) {
		dv.rankedArrivals = append(dv.rankedArrivals, q)
	}
}

// dispatchRankedArrivals runs between two messages of a committed entry. Its deliveries stay buffered, so that
// they share frames. flushAll must follow before the lock is released.
func (l *leader) dispatchRankedArrivals() {
	if len(l.deliveries.rankedArrivals) > 0 && l.opened && l.log.Lease() {
		for _, q := range l.deliveries.rankedArrivals {
			if l.stillServes(q) {
				l.grants.announceActivity(q)
				l.dispatchQueue(q)
			}
		}
	}
	l.deliveries.forgetRankedArrivals()
}

func (dv *deliveries) forgetRankedArrivals() {
	clear(dv.rankedArrivals)
	dv.rankedArrivals = dv.rankedArrivals[:0]
}

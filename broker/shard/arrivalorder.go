package shard

import (
	"warren/broker/shard/proposer"
	"warren/fsm/queue"
	"warren/mq"
)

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
func (dv *deliveries) dispatchRankedArrivals() {
	if len(dv.rankedArrivals) > 0 && dv.l.opened && dv.log.Lease() {
		for _, q := range dv.rankedArrivals {
			if dv.l.stillServes(q) {
				dv.l.grants.announceActivity(q)
				dv.dispatchQueue(q)
			}
		}
	}
	dv.forgetRankedArrivals()
}

func (dv *deliveries) forgetRankedArrivals() {
	clear(dv.rankedArrivals)
	dv.rankedArrivals = dv.rankedArrivals[:0]
}

// reserveForFirstMessages proposes a high-water mark ahead of the first messages of queues that have consumers.
// Those messages would otherwise pile up during a second commit. An early mark is safe, because it can only
// make a later leader flag more messages as redelivered.
func (dv *deliveries) reserveForFirstMessages(ids []mq.QueueID) {
	for _, id := range ids {
		q := dv.l.queues[id]
		if q == nil || q.highWater.proposedSeq != 0 || q.dispatcher.Consumers() == 0 {
			continue
		}
		if dv.state.Queue(id) != nil || dv.l.relocations.isInTransit(id) || q.deletion.inProgress {
			continue
		}
		q.highWater.proposedSeq, q.highWater.idle = q.dispatcher.WantReserve(0), true
		dv.l.proposer.Add(proposer.Part{Ops: queue.AppendReserve(nil, id, q.highWater.proposedSeq), Own: true, Idle: true})
	}
}

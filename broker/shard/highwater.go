package shard

import (
	"warren/broker/shard/proposer"
	"warren/fsm/queue"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	// reserveStep is the number of deliveries between two raises of the high-water mark.
	reserveStep = 512
	// reservePeriodMs is how long the reservation lasts at a queue's recent rate. It must outlast a commit
	// at full load. Otherwise consumers get one reservation for each commit, and publishers outrun them.
	reservePeriodMs = 50
)

// highWaters proposes the delivered high-water marks.
type highWaters struct{ featureBase }

type highWaterProposal struct {
	proposedSeq mq.Seq
	idle        bool // the proposal may still be waiting to share a log entry
	rate        deliveryRate
}

// deliveryRate measures a queue's deliveries in reservePeriodMs.
type deliveryRate struct {
	startMs    int64
	startTotal uint64
	perPeriod  uint64 // the result of the last complete measurement
}

// update takes the total number of deliveries, and returns the rate.
func (r *deliveryRate) update(total uint64, nowMs int64) uint64 {
	switch elapsed := nowMs - r.startMs; {
	case elapsed < 0: // the clock was set back
		*r = deliveryRate{nowMs, total, 0}
	case elapsed >= reservePeriodMs:
		*r = deliveryRate{nowMs, total, (total - r.startTotal) * reservePeriodMs / uint64(elapsed)}
	}
	return r.perPeriod
}

// advance commits the delivered high-water mark ahead of dispatch, so that after a failover every
// message that may have been delivered is flagged as redelivered. Dispatch never passes the committed mark.
func (hw *highWaters) advance(q *leaderQueue, st *queue.Queue, nowMs int64, hasWaiters bool) {
	if q.dispatcher.Consumers() == 0 && len(hw.l.requests.list(q.id, getRequest)) == 0 {
		if !hasWaiters { // a waiter may need the mark
			hw.unreserve(q, st)
		}
		return
	}
	// If no message is beyond the committed mark, the proposal is not urgent, and can share a log entry with
	// later messages.
	needed := st.Last() > st.HighWater()
	step := tuning.Lower((hw.limits.ReserveMessages+1)/2, reserveStep)
	expected := q.highWater.rate.update(q.stats.Deliver+q.stats.DeliverNoAck, nowMs)
	if want := q.dispatcher.WantReserve(expected); want >= q.highWater.proposedSeq+mq.Seq(step) {
		q.highWater.proposedSeq, q.highWater.idle = want, !needed
		hw.l.proposer.Add(proposer.Part{Ops: queue.AppendReserve(nil, q.id, want), Own: true, Idle: !needed})
	} else if needed && q.highWater.idle {
		q.highWater.idle = false
		hw.l.proposer.ExpediteOwn()
	}
}

// unreserve lowers the high-water mark of a queue without consumers to what has been handed out. Otherwise the
// next leader would take the messages that arrive while the client is away for delivered ones, and keep them
// beyond their expiry. Nothing is delivered until the commit, so no delivery can be above the new mark.
func (hw *highWaters) unreserve(q *leaderQueue, st *queue.Queue) {
	upTo := q.dispatcher.HandedOut(st.HighWater())
	if q.epoch.number == 0 || q.epoch.unreserving || upTo == st.HighWater() || q.highWater.proposedSeq > st.HighWater() {
		return
	}
	q.epoch.unreserving, q.highWater.proposedSeq = true, upTo
	hw.l.proposer.Add(proposer.Part{Ops: queue.AppendUnreserve(nil, q.id, upTo), Own: true, Idle: true, Applied: func() {
		q.epoch.unreserving = false
		if hw.l.stillServes(q) {
			hw.l.reenter(func() { hw.l.markDirty(q) })
		}
	}})
}

// reserveForFirstMessages proposes a high-water mark ahead of the first messages of queues that have consumers.
// Those messages would otherwise pile up during a second commit. An early mark is safe, because it can only
// make a later leader flag more messages as redelivered.
func (hw *highWaters) reserveForFirstMessages(ids []mq.QueueID) {
	for _, id := range ids {
		q := hw.l.queues[id]
		if q == nil || q.highWater.proposedSeq != 0 || q.dispatcher.Consumers() == 0 {
			continue
		}
		if hw.state.Queue(id) != nil || hw.l.relocations.isInTransit(id) || q.deleting {
			continue
		}
		q.highWater.proposedSeq, q.highWater.idle = q.dispatcher.WantReserve(0), true
		hw.l.proposer.Add(proposer.Part{Ops: queue.AppendReserve(nil, id, q.highWater.proposedSeq), Own: true, Idle: true})
	}
}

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

// advanceHighWater commits the delivered high-water mark ahead of dispatch, so that after a failover every
// message that may have been delivered is flagged as redelivered. Dispatch never passes the committed mark.
func (dv *deliveries) advanceHighWater(q *leaderQueue, st *queue.Queue, nowMs int64) {
	if q.dispatcher.Consumers() == 0 && len(dv.l.requests.list(q.id, getRequest)) == 0 {
		dv.l.epochs.unreserve(q, st)
		return
	}
	// If no message is beyond the committed mark, the proposal is not urgent, and can share a log entry with
	// later messages.
	needed := st.Last() > st.HighWater()
	step := tuning.Lower((dv.limits.ReserveMessages+1)/2, reserveStep)
	expected := q.highWater.rate.update(q.stats.Deliver+q.stats.DeliverNoAck, nowMs)
	if want := q.dispatcher.WantReserve(expected); want >= q.highWater.proposedSeq+mq.Seq(step) {
		q.highWater.proposedSeq, q.highWater.idle = want, !needed
		dv.l.proposer.Add(proposer.Part{Ops: queue.AppendReserve(nil, q.id, want), Own: true, Idle: !needed})
	} else if needed && q.highWater.idle {
		q.highWater.idle = false
		dv.l.proposer.ExpediteOwn()
	}
}

package shard

import (
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/shard/proposer"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// A consumer with a higher epoch replaces the older ones (mq.ConsumeSpec.Epoch). The queue delivers nothing, and
// the new consumer gets no response, until the epoch is committed. From then on no leader serves an older
// consumer, whenever its node reports it.
//
// An older consumer's acknowledgements and notes still take effect. Each states what the client did with a
// message that was delivered before the change, so refusing it could only cause a duplicate.
//
// The client remembers a delivery under a number derived from its seq until the delivery is finished. If the
// queue dropped that message, the client would mistake a later one for its duplicate. A message that may have been
// delivered is therefore exempt from the TTL, the length limit and the delivery limit.

// epochs replaces consumers by those with a higher epoch.
type epochs struct{ featureBase }

type queueEpoch struct {
	number      uint64 // the highest epoch, which may be uncommitted; 0 if no consumer had one
	uncommitted bool
}

// blocksDeliveries reports whether the queue waits for a commit, after which it is dispatched again.
func (e *queueEpoch) blocksDeliveries() bool { return e.uncommitted }

// isStale reports whether a consumer with the given epoch has been replaced.
func (e *queueEpoch) isStale(epoch uint64) bool { return epoch != 0 && epoch < e.number }

// raise makes epoch the queue's epoch if it is higher. The messages of older consumers return to their positions.
func (es *epochs) raise(q *leaderQueue, epoch uint64) {
	if epoch <= q.epoch.number {
		return
	}
	q.epoch.number, q.epoch.uncommitted = epoch, true
	q.dispatcher.MergeRanks()
	for _, k := range q.dispatcher.KeysBefore(epoch) {
		q.dispatcher.Detach(k, true)
		es.cancel(k)
	}
	es.propose(q, epoch)
}

func (es *epochs) propose(q *leaderQueue, epoch uint64) {
	es.l.proposer.Add(proposer.Part{Ops: queue.AppendEpoch(nil, q.id, epoch), Own: true, Applied: func() {
		es.l.reenter(func() { es.finishRaise(q, epoch) })
	}})
}

// finishRaise follows the commit of an epoch. It responds to the consumers that wait for it.
func (es *epochs) finishRaise(q *leaderQueue, epoch uint64) {
	if !es.l.stillServes(q) || epoch != q.epoch.number {
		return
	}
	if st := es.state.Queue(q.id); st == nil || st.Epoch() < epoch { // the queue is being moved, and may stay
		es.l.requests.respond(q.id, attachRequest, nil, peer.Request.TryAgain)
		es.l.after(leaseRetryDelay, func() {
			if es.l.stillServes(q) && epoch == q.epoch.number {
				es.propose(q, epoch)
			}
		})
		return
	}
	q.epoch.uncommitted = false
	es.l.requests.respond(q.id, attachRequest, func(r request) bool { return r.key == epoch }, peer.Request.Done)
	es.l.requests.respond(q.id, attachRequest, nil, func(a peer.Request) { a.Fail(q.rec.SupersededError()) })
	es.l.markDirty(q)
}

func (es *epochs) forget(q *leaderQueue) {
	es.l.requests.respond(q.id, attachRequest, nil, peer.Request.TryAgain)
}

// cancel tells a consumer's node that the consumer has been replaced. If the frame is lost, the node's next resume
// lists the consumer, and the frame is sent again.
func (es *epochs) cancel(k dispatch.Key) {
	if node, ok := es.l.homes.nodeOf[k.Incarnation]; ok {
		notice := peer.Superseded{Key: k}
		es.lane.Send(node, fields.Encode([]byte{peer.FrameSuperseded}, notice.Layout))
	}
}

// removableHead returns the first message at or after a rank that the TTL or the length limit may remove.
func (q *leaderQueue) removableHead(st *queue.Queue, from int) (seq mq.Seq, rank int, ok bool) {
	if q.epoch.number == 0 {
		return q.dispatcher.FirstFrom(st, from)
	}
	seq, ok = q.dispatcher.FirstUndelivered(st)
	return seq, 0, ok && from == 0
}

// hasExpired reports whether a message that is about to be delivered must expire instead.
func (q *leaderQueue) hasExpired(seq mq.Seq, storedMs, nowMs int64, redelivered bool) bool {
	if !redelivered {
		nowMs = q.expiry.clock.read(nowMs)
	}
	return isExpired(q.expiryOf(seq, storedMs), nowMs, redelivered) && (!redelivered || q.epoch.number == 0)
}

// countsAttempts reports whether returns count towards a delivery limit or a delayed retry.
func (q *leaderQueue) countsAttempts() bool { return q.rules.CountsAttempts() && q.epoch.number == 0 }

// deliveryMarks returns the marks of a delivery for its frame.
func (dv *deliveries) deliveryMarks(q *leaderQueue, seq mq.Seq, redelivered bool) byte {
	switch {
	case !redelivered:
		return 0
	case q.epoch.number == 0:
		return peer.RedeliveryMarks(0)
	}
	return peer.RedeliveryMarks(dv.state.Queue(q.id).Note(seq).Progress)
}

// rankOf returns the rank of a message. A queue with an epoch ignores priorities, because unfinished deliveries
// must be resumed first.
func (q *leaderQueue) rankOf(flags, priority uint8) uint16 {
	if q.epoch.number != 0 {
		flags, priority = 0, 0
	}
	return q.ranking.Rank(flags, priority)
}

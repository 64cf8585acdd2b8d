package shard

import (
	"math"
	"time"

	"warren/fsm/queue"
	"warren/internal/budget"
)

// An unacknowledged message has a record at its leader and at its consumer's node, even while its body is on disk. A
// consumer without a prefetch would take a backlog of any depth, so the leader lowers all prefetches when the records
// take too much memory. The limit falls as the account fills, so that it stops the consumers that hold the most, and
// leaves room for the others: one that acknowledges in batches would otherwise stop freeing memory.
const (
	heldRecordBytes = 128
	// heldMaxUnderPressure is also the limit that RabbitMQ's quorum queues give a consumer without a prefetch.
	heldMaxUnderPressure = 2000
	heldMaxWhenFull      = 100
	// heldChargeStep is the number of records that are charged at a time, so that most dispatches charge none.
	heldChargeStep = 64
	// heldLimitRetry is how often a limited queue checks whether other queues have freed memory.
	heldLimitRetry = time.Second
)

// heldLimits keeps the records of unacknowledged messages within their account.
type heldLimits struct{ featureBase }

// queueHeld is a queue's state in heldLimits.
type queueHeld struct {
	chargedBytes int64
	retryPending bool
}

func (hl *heldLimits) stop() { hl.l.eachQueue(hl.forget) }

func (hl *heldLimits) forget(q *leaderQueue) { hl.charge(q, 0) }

func (hl *heldLimits) charge(q *leaderQueue, messages int) {
	bytes := int64(messages-messages%heldChargeStep) * heldRecordBytes
	hl.budget.Account(budget.Unacknowledged).Adjust(&q.held.chargedBytes, bytes)
}

// chargeDelivered charges the messages that consumers hold. A withdrawn one, such as a dead letter that waits for its
// destination, has no such record, and a lower prefetch would not release it.
func (hl *heldLimits) chargeDelivered(q *leaderQueue) {
	hl.charge(q, q.dispatcher.Unacked()-q.dispatcher.Withdrawn())
}

// update gives a queue's consumers the limit that the node's memory allows now.
func (hl *heldLimits) update(q *leaderQueue, st *queue.Queue) {
	hl.chargeDelivered(q)
	limit := hl.currentLimit()
	q.dispatcher.LimitHeld(limit)
	if q.count(st) <= uint64(limit) || q.dispatcher.Consumers() == 0 || q.held.retryPending {
		return
	}
	q.held.retryPending = true
	hl.l.after(heldLimitRetry, func() {
		q.held.retryPending = false
		if q.dispatcher.IsHeldLimitReached() {
			hl.prefetchLimits.Add(1)
		}
		hl.l.markDirtyByID(q.id)
	})
}

func (hl *heldLimits) currentLimit() int {
	switch account := hl.budget.Account(budget.Unacknowledged); {
	case account.Full():
		return heldMaxWhenFull
	case hl.budget.Backstop().Engaged():
		return heldMaxUnderPressure
	case account.UnderPressure():
		// A consumer may hold as many records as still fit below seven eighths of the account. The last eighth is for
		// small prefetches. The limit changes in steps, because each change visits all consumers of a queue.
		records := int((account.Limit()/8*7 - account.Used()) / heldRecordBytes)
		return max(records-records%heldMaxUnderPressure, heldMaxUnderPressure)
	}
	return math.MaxInt
}

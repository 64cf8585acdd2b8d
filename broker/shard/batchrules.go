package shard

import "warren/mq"

// A node flags a message as queue.Refusable by its own View, which can be newer than the leader's: the queue may
// have been declared, moved here or given a policy a moment ago. The batch then waits until the leader knows the rules.

// limitedQueues describes the queues that may refuse the messages of a batch.
type limitedQueues struct {
	byPolicy     map[*leaderQueue]bool // whether their limits may depend on a policy
	missingIndex uint64                // if the View lacks one of them, or its change, an index that the View must reach; otherwise 0
	awaitsSizes  bool                  // the sizes or due times of the messages in one of them are being read from disk
}

// add adds the queues of a message, at least one of which refuses publishes according to its sender.
func (lq *limitedQueues) add(l *leader, ids []mq.QueueID) {
	view, anyRefuses := l.host.View(), false
	for _, id := range ids {
		q := l.findQueue(id) // this also starts the wait for the reports on a moved queue
		switch {
		case q == nil:
			lq.missingIndex = max(lq.missingIndex, l.missingIndex(view, id))
		case !l.pauses.hasRequiredRecord(q, l.state.Queue(id)): // even its declared limits may be outdated
			lq.missingIndex = max(lq.missingIndex, l.state.Queue(id).RequiredView())
		case q.rules.Refuse:
			anyRefuses, lq.awaitsSizes = true, lq.awaitsSizes || q.awaitsSizes() || q.awaitsSchedule()
			lq.note(q, false)
		}
	}
	for i := 0; i < len(ids) && !anyRefuses; i++ {
		lq.note(l.queues[ids[i]], true)
	}
}

// note records a queue, which may be nil.
func (lq *limitedQueues) note(q *leaderQueue, mayLackPolicy bool) {
	_, noted := lq.byPolicy[q]
	if q == nil || noted {
		return
	}
	if lq.byPolicy == nil {
		lq.byPolicy = map[*leaderQueue]bool{}
	}
	lq.byPolicy[q] = mayLackPolicy || limitsOf(q.rules) != q.declaredLimits()
}

// deferForLimits defers a batch until the policies under which its queues may refuse messages are confirmed
// as current, and reports whether it deferred the batch. A refusal cannot be undone: it dead-letters the
// message, or makes the message's source drop it. If the confirmation times out, the batch proceeds, and no
// policy refuses its messages.
func (in *batchReceiver) deferForLimits(from mq.NodeID, x *batch, limited *limitedQueues) bool {
	if limited.missingIndex != 0 {
		in.l.lag.resignIfBehind(limited.missingIndex)
		in.deferBriefly(from, x)
		return true
	}
	if limited.awaitsSizes {
		in.deferBriefly(from, x)
		return true
	}
	for q, byPolicy := range limited.byPolicy {
		if !byPolicy {
			continue
		}
		last := in.l.policies.confirmedBatches[from]
		switch _, held := in.host.Held(); {
		case held, last.Incarnation == x.Origin.Incarnation && last.Seq >= x.Origin.Seq:
			if rec := in.residentQueue(in.host.View(), q.id); rec != nil && rec != q.rec { // the View is updated before QueuesChanged is called
				in.l.policies.applyRecord(q, rec)
			}
		case in.l.policies.timedOut:
			x.policiesUnconfirmed = true
		default:
			in.l.deferredBatches[from] = append(in.l.deferredBatches[from], blockedBatch{x.Origin, x.Ops})
			in.l.policies.requestConfirmation(q)
			return true
		}
	}
	return false
}

// deferBriefly defers a batch, and admits it again after a moment.
func (in *batchReceiver) deferBriefly(from mq.NodeID, x *batch) {
	in.l.deferredBatches[from] = append(in.l.deferredBatches[from], blockedBatch{x.Origin, x.Ops})
	if in.retryPending {
		return
	}
	in.retryPending = true
	in.l.after(aheadPoll, func() {
		in.retryPending = false
		in.admitDeferred()
	})
}

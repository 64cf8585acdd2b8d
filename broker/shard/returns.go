package shard

import (
	"math"
	"math/rand/v2"
	"slices"

	"warren/broker/dispatch"
	"warren/broker/route/address"
	"warren/broker/shard/proposer"
	"warren/broker/topology/arguments"
	"warren/fsm/queue"
	"warren/internal/ordered"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/queuearg"
)

// A queue with a delivery limit or delayed retry counts how often each message was returned, and how many
// of these attempts failed. A reject with requeue and the end of the client's channel are failures; a nack
// and the end of a node are not (RabbitMQ, "Quorum Queues"). The leader proposes the counts and keeps the
// message checked out until the commit, so the next leader has the same counts. An attempt that ends
// together with the leader may not be counted.
//
// Clients do not see that interval. The message keeps its place: no later message is delivered or fetched,
// and a request that reads or changes the queue waits for the returns that came before it.

// returnsBatchMax is the maximum number of returns in one log entry, and of delayed retries that one dispatch
// releases. It bounds how long either holds the lock.
const returnsBatchMax = 1 << 14

// annotatedBatchMax replaces returnsBatchMax for returns with annotations, which take up to 4 KiB each.
const annotatedBatchMax = 1 << 6

// returns requeues the messages that consumers return, and counts their delivery attempts.
type returns struct{ featureBase }

// pendingReturns holds the returned messages of a queue whose counts are proposed and not committed.
type pendingReturns struct {
	bySeq                 ordered.Map[mq.Seq, pendingReturn]
	undelayedSeqs         ordered.Map[mq.Seq, struct{}] // the messages that are requeued without a delay
	remainingByProposal   ordered.Map[uint64, int]      // number of uncommitted messages in each proposal
	lastProposal          uint64
	hasDroppedAnnotations bool // the warning has been logged
}

type pendingReturn struct {
	failed, acquired uint32
	proposal         uint64
}

func (r *pendingReturns) add(returned []queue.Returned) {
	r.lastProposal++
	for _, x := range returned {
		r.remove(x.Seq)
		r.bySeq.Set(x.Seq, pendingReturn{x.Failed, x.Acquired, r.lastProposal})
		if x.DueMs == 0 {
			r.undelayedSeqs.Set(x.Seq, struct{}{})
		}
	}
	r.remainingByProposal.Set(r.lastProposal, len(returned))
}

// remove forgets a message whose return is committed, or that was removed. It reports whether the message was
// pending.
func (r *pendingReturns) remove(seq mq.Seq) bool {
	x, ok := r.bySeq.Get(seq)
	if !ok {
		return false
	}
	r.bySeq.Delete(seq)
	r.undelayedSeqs.Delete(seq)
	if left, _ := r.remainingByProposal.Get(x.proposal); left > 1 {
		r.remainingByProposal.Set(x.proposal, left-1)
	} else {
		r.remainingByProposal.Delete(x.proposal)
	}
	return true
}

// isPendingUpTo reports whether any proposal up to the given number is still uncommitted.
func (r *pendingReturns) isPendingUpTo(proposal uint64) bool {
	oldest, _, ok := r.remainingByProposal.First()
	return ok && oldest <= proposal
}

// awaitsReturn reports whether the next message of the queue may be one whose return is not committed. The
// queue is dispatched again after the commit.
func (q *leaderQueue) awaitsReturn(st *queue.Queue) bool {
	first, _, ok := q.pendingReturns.undelayedSeqs.First()
	return ok && !q.dispatcher.NextIsBefore(st, first)
}

// countConsumerReturns counts the return of all unsettled messages of a consumer that has ended.
func (rt *returns) countConsumerReturns(q *leaderQueue, k dispatch.Key, failed bool) {
	if q.countsReturn(k, failed) {
		rt.proposeCounts(q, failed, nil, func(each func(mq.Seq)) { q.dispatcher.WithdrawAll(k, each) })
	}
}

// countIncarnationReturns calls countConsumerReturns for each consumer of an incarnation. The end of a node
// does not count as a failed attempt.
func (rt *returns) countIncarnationReturns(q *leaderQueue, incarnation mq.IncarnationID) {
	if !q.countsAttempts() {
		return
	}
	for _, k := range q.dispatcher.Keys(incarnation) {
		rt.countConsumerReturns(q, k, false)
	}
}

// proposeCounts withdraws messages and proposes their counts and annotations.
func (rt *returns) proposeCounts(q *leaderQueue, failed bool, annotations []byte, withdraw func(each func(mq.Seq))) {
	st := rt.state.Queue(q.id)
	if st == nil || rt.l.relocations.isAway(q.id) { // the log accepts no counts for a queue that is away, so the messages are requeued uncounted
		return
	}
	var returned []queue.Returned
	rule, nowMs, requestedMs := &q.rules.Retry, rt.latestMs(), amqp10.DeliveryTime(annotations)
	withdraw(func(seq mq.Seq) {
		n := st.Note(seq)
		r := queue.Returned{Queue: q.id, Seq: seq, Failed: n.Failed, Acquired: n.Acquired}
		if r.Acquired < math.MaxUint32 {
			r.Acquired++
		}
		if failed && r.Failed < math.MaxUint32 {
			r.Failed++
		}
		delayMs := rule.DelayMs(arguments.Attempt{HasFailed: failed, Failures: r.Failed, Returns: r.Acquired}, rand.Float64())
		if requestedMs > 0 { // the consumer's time overrides the queue's policy
			delayMs = min(requestedMs-nowMs, queuearg.DurationMsMax)
		}
		if delayMs > 0 {
			r.DueMs = nowMs + delayMs
		}
		returned = append(returned, r)
	})
	if len(returned) == 0 {
		return
	}
	slices.SortFunc(returned, func(a, b queue.Returned) int { return int(int64(a.Seq) - int64(b.Seq)) })
	appendOps := queue.AppendReturn
	if rule.Any() || requestedMs > 0 {
		appendOps = queue.AppendReturnDelayed
	}
	batchMax, space := returnsBatchMax, 0
	if len(annotations) > 0 {
		batchMax, space = annotatedBatchMax, rt.state.AnnotationSpace(st)
	}
	for chunk := range slices.Chunk(returned, batchMax) {
		var ops []byte
		if len(annotations) > 0 {
			ops = queue.AppendAnnotate(nil, q.id, rt.annotate(q, st, chunk, annotations, &space))
		}
		q.pendingReturns.add(chunk)
		rt.l.proposer.Add(proposer.Part{Ops: appendOps(ops, q.id, chunk), Own: true, Last: len(chunk) == batchMax})
	}
}

// annotate merges the annotations of a return with those that each message has. It omits the messages whose
// annotations exceed *space, which the state machine would ignore, and reduces *space for the others.
func (rt *returns) annotate(q *leaderQueue, st *queue.Queue, returned []queue.Returned, latest []byte, space *int) (annotated []queue.Annotated) {
	for _, r := range returned {
		earlier := st.Annotations(r.Seq)
		all := string(amqp10.CompactReturnAnnotations(append(slices.Clip(latest), earlier...)))
		switch growth := queue.AnnotationsCost(all) - queue.AnnotationsCost(earlier); {
		case all == "":
		case growth <= *space:
			*space -= growth
			annotated = append(annotated, queue.Annotated{Seq: r.Seq, Acquired: r.Acquired, Annotations: all})
		default:
			rt.warnOfDroppedAnnotations(q)
		}
	}
	return annotated
}

// warnOfDroppedAnnotations logs, once for each queue and leader, that a return or a reject has lost its annotations.
func (rt *returns) warnOfDroppedAnnotations(q *leaderQueue) {
	if !q.pendingReturns.hasDroppedAnnotations {
		q.pendingReturns.hasDroppedAnnotations = true
		rt.slog.Warn("dropping the annotations of returned messages, because too many messages have some", "vhost", q.rec.VHost, "queue", q.rec.Name)
	}
}

// applyReturned handles the committed counts of a message, which is then requeued, delayed, or withdrawn for
// exceeding its delivery limit. It ignores counts that this leader does not await: they are duplicates, or
// were proposed by an earlier leader.
func (rt *returns) applyReturned(r *queue.Returned) {
	q := rt.l.queues[r.Queue]
	if q == nil {
		return
	}
	want, isPending := q.pendingReturns.bySeq.Get(r.Seq)
	if !isPending || r.Acquired < want.acquired || r.Failed < want.failed {
		return
	}
	q.pendingReturns.remove(r.Seq)
	if q.rules.Exhausted(r.Failed) { // reversible, because the policy with the limit may have been removed meanwhile
		rt.l.exits.withdrawOverLimit(q, r.Seq, address.DeliveryLimit)
	} else {
		rt.l.retries.restore(q, r.Seq)
	}
	rt.l.markDirty(q)
}

func (q *leaderQueue) forgetReturns(first, last mq.Seq) {
	q.deliveryCounts.DeleteRange(first, last)
	q.timeout.lateVerdicts.DeleteRange(first, last)
	q.pendingReturns.bySeq.Ascend(first, func(seq mq.Seq, _ pendingReturn) bool { return seq <= last && q.pendingReturns.remove(seq) })
}

// inherit continues an earlier leader's work on counted, delayed and buried messages. The delivery limit is
// checked after the nodes have resumed, because a policy may have lowered it for messages that clients hold.
func (rt *returns) inherit(q *leaderQueue, st *queue.Queue) {
	st.EachNote(func(seq mq.Seq, n queue.Note) {
		if n.Buried {
			rt.l.exits.withdrawRefused(q, seq)
		}
	})
	rt.l.markDirty(q)
	q.checksDeliveryLimit = true
	q.inheritRetries(st)
}

// checkDeliveryLimit withdraws the messages that have failed too often and are not checked out.
func (rt *returns) checkDeliveryLimit(q *leaderQueue, st *queue.Queue) {
	q.checksDeliveryLimit = false
	st.EachNote(func(seq mq.Seq, n queue.Note) {
		if n.Buried || !q.rules.Exhausted(n.Failed) {
			return
		}

		rt.l.keeping.noteExhausted(q, seq)
		if !q.dispatcher.IsHeld(seq) {
			rt.l.exits.withdrawOverLimit(q, seq, address.DeliveryLimit)
		}
	})
}

// applyRejected handles a committed reject. It overrides any reversible withdrawal (a pending return or a
// limit), because the log records no second reject of the message.
func (rt *returns) applyRejected(q *leaderQueue, seq mq.Seq) {
	if !q.pendingReturns.remove(seq) && q.dispatcher.IsWithdrawn(seq) && !q.exits.cancelOverLimit(seq) {
		return
	}
	rt.l.exits.withdraw(q, seq, address.Rejected)
	rt.l.markDirty(q)
}

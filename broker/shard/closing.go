package shard

import (
	"context"
	"math"
	"time"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/route/loss"
	"warren/broker/shard/proposer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// The commit of a queue.CloseOp is the deletion of its queue. It is safe because the leader has checked the
// condition, accepts nothing that could falsify it until the operation is applied, and the operation is void
// in any other term. The rest needs no further check, so any leader that finds a closed queue continues: it
// deletes the queue from the metadata, and hands over its final dead letters (finalletters.go).

// closedRetryDelay is the delay between attempts to delete a closed queue from the metadata. It is also how
// long the leader leaves that to a requester.
const closedRetryDelay = time.Second

// closings closes queues, and completes the deletion of closed ones.
type closings struct {
	featureBase
	// metadataWaiters has a key for each closed queue that this leader is deleting from the metadata.
	metadataWaiters map[mq.QueueID][]deletionCallback
	finalLetters    map[mq.QueueID]*finalLetters // kept until the queue leaves the replicated state
	trashed         trashedQueues
}

func (cs *closings) stop() {
	cs.l.eachQueue(cs.forget)
	for id := range cs.metadataWaiters {
		cs.notifyWaiters(id, false, nil)
	}
}

// forget fails a proposed closing. Its requester retries, and then learns the outcome.
func (cs *closings) forget(q *leaderQueue) {
	q.failClosing(nil)
	cs.rememberDelivered(q)
}

func (q *leaderQueue) failClosing(err error) {
	if d := q.closing; d != nil {
		q.closing = nil
		go d.done(false, err)
	}
}

// closeIfValid proposes to close a queue if current metadata confirm the deletion.
func (cs *closings) closeIfValid(q *leaderQueue, d *deletion) {
	go func() { // bounded by the timeout
		ctx, cancel := context.WithTimeout(context.Background(), d.timeout)
		defer cancel()
		current, err := cs.host.Leased(ctx)
		proposed := false
		if err == nil {
			cs.l.ifLeading(func() { proposed = cs.proposeIfValid(current, q, d) })
		}
		if !proposed {
			d.done(false, err)
		}
	}()
}

func (cs *closings) proposeIfValid(c meta.Current, q *leaderQueue, d *deletion) bool {
	rec := cs.confirmDeletion(c, q, d)
	if rec == nil {
		return false
	}
	if latest := cs.residentQueue(cs.host.View(), q.id); latest != nil { // the queue may already have newer rules, which must not be reverted
		rec = latest
	}
	op := cs.describeEnd(q, rec)
	op.IfUnchanged, op.Last = d.ifEmpty, cs.lastSeq(q.id)
	q.closing = d
	cs.l.proposer.Add(proposer.Part{Ops: queue.AppendClose(cs.appendTrashHeld(nil, rec, op), op), Own: true, Applied: func() {
		switch {
		case q.closing != d: // the queue is closed
		case d.ifEmpty && cs.lastSeq(q.id) != op.Last:
			q.failClosing(rec.NotEmptyError())
		default:
			q.failClosing(nil)
		}
	}})
	return true
}

func (c *core) lastSeq(id mq.QueueID) mq.Seq {
	if st := c.state.Queue(id); st != nil {
		return st.Last()
	}
	return 0
}

// describeEnd returns the unconditional operation that closes a queue with the final record rec. It first
// decides on the messages that are over the length limit or withdrawn, which only this leader knows of. q is
// nil if the leader has no state for the queue.
func (cs *closings) describeEnd(q *leaderQueue, rec *meta.Queue) *queue.CloseOp {
	op, st := &queue.CloseOp{Queue: rec.ID}, cs.state.Queue(rec.ID)
	if st == nil {
		return op
	}
	// Otherwise a message that seems to be ready may be held by a consumer, or be in another group.
	knowsReady := cs.l.opened && !cs.l.relocations.isInTransit(rec.ID) && !st.IsArriving()
	if q != nil {
		cs.l.policies.applyRecord(q, rec)
		if knowsReady && q.rules.DeadLetter && !cs.l.isPurging(q) {
			q.length.arrivals = math.MaxInt
			cs.l.removeHeads(q, st, cs.nowMs())
			q.length.arrivals = 0
		}
		cs.l.exits.decideBy(rec, q, math.MaxUint64)
		cs.l.policies.commitExits(q)
	}
	to := address.DeadLetter(rec, address.TimedOut)
	if to == nil || rec.Role != meta.ClientQueue || st.IsFrozen() || st.IsArriving() {
		return op
	}
	op.Address = to.Append(nil, nil)
	if knowsReady && (q == nil || q.expiry.mayExpire) {
		op.AtMs = cs.nowMs()
	}
	if op.AtMs != 0 && q != nil {
		op.Held = q.dispatcher.HeldSeqsFunc(func(seq mq.Seq) bool { return !q.dispatcher.IsWithdrawn(seq) })
	}
	return op
}

// closeInMemory handles a queue that has left the metadata without being closed: an exclusive queue, or one
// whose leader did not respond. Only this leader knows its final dead letters.
func (cs *closings) closeInMemory(rec *meta.Queue) {
	op := cs.describeEnd(cs.l.queues[rec.ID], rec)
	cs.countDeletedMessages(rec, "")
	if rec.Exclusive {
		cs.countLoss(loss.Queue, rec, loss.Exclusive, 1)
	}
	if len(op.Address) > 0 && cs.host.View().VHost(rec.VHost) != nil {
		cs.startFinalLetters(rec.ID, &op.Closure, op.Held)
	}
}

// countDeletedMessages reports the ready messages of a queue that ends. reason is deletion.lossReason.
func (cs *closings) countDeletedMessages(rec *meta.Queue, reason string) {
	if rec.Role != meta.ClientQueue {
		return
	}

	counts := cs.l.queueCounts(rec.ID)
	n := counts.Ready + counts.Scheduled
	if q := cs.l.queues[rec.ID]; q != nil {
		n -= min(n, uint64(q.dispatcher.Expired()))
	}

	subject := loss.OfQueue(loss.Messages, rec, mq.QueueDeleted.String())
	subject.ByExpiry = reason == loss.Unused
	cs.losses.Count(subject, n)
}

func (cs *closings) applyClosed(id mq.QueueID) {
	q := cs.l.queues[id]
	if q == nil || q.closing == nil { // it has left the metadata since the proposal
		cs.continueClosing(id)
		return
	}
	d := q.closing
	q.closing = nil
	cs.countDeletedMessages(q.rec, d.lossReason)
	cs.l.requests.retryGets(id, nil)
	cs.l.forgetQueue(id)
	if d.byRequester {
		go d.done(true, nil)
		cs.metadataWaiters[id] = nil
		cs.l.after(closedRetryDelay, func() { cs.deleteFromMetadata(id) })
	} else {
		cs.metadataWaiters[id] = []deletionCallback{d.done}
		cs.deleteFromMetadata(id)
	}
	cs.continueClosing(id)
}

// continueAll continues the deletion of every closed queue.
func (cs *closings) continueAll() {
	view := cs.host.View()
	for _, id := range cs.state.ClosedQueues() {
		// A queue with only a tombstone is in the metadata if the View is old, or after a disaster recovery.
		if cs.state.Queue(id) != nil || view.QueueByID(id) != nil {
			cs.continueClosing(id)
		}
	}
}

// continueClosing starts the remaining steps of a closed queue's deletion, unless they are in progress.
func (cs *closings) continueClosing(id mq.QueueID) {
	if st := cs.state.Queue(id); st != nil && st.Closure() != nil && len(st.Closure().Address) > 0 {
		cs.startFinalLetters(id, st.Closure(), nil)
	}
	if _, started := cs.metadataWaiters[id]; !started {
		cs.metadataWaiters[id] = nil
		cs.deleteFromMetadata(id)
	}
}

// deleteFromMetadata deletes a closed queue from the metadata, and retries until that succeeds.
func (cs *closings) deleteFromMetadata(id mq.QueueID) {
	if len(cs.metadataWaiters[id]) == 0 && cs.host.View().IsDeleted(id) {
		delete(cs.metadataWaiters, id)
		if cs.state.Queue(id) != nil {
			cs.removeQueue(id)
		}
		return
	}
	cs.host.Delete(id, peer.ChangeWait, func(deleted bool, err error) {
		cs.l.ifLeading(func() {
			cs.notifyWaiters(id, deleted, err)
			if deleted {
				delete(cs.metadataWaiters, id) // QueueDeleted removes its messages
			} else {
				cs.l.after(closedRetryDelay, func() { cs.deleteFromMetadata(id) })
			}
		})
	})
}

func (cs *closings) notifyWaiters(id mq.QueueID, deleted bool, err error) {
	for _, done := range cs.metadataWaiters[id] {
		go done(deleted, err)
	}
	cs.metadataWaiters[id] = nil
}

// confirmDeletion returns the current record of a queue, or nil if the deletion must not proceed. The leader's
// own View may have been stale, so the queue must be in this group by c, and the condition must hold for c.
func (cs *closings) confirmDeletion(c meta.Current, q *leaderQueue, d *deletion) *meta.Queue {
	rec := cs.residentQueue(c.View(), q.id)
	if rec == nil || !cs.l.stillServes(q) || !cs.log.Lease() || cs.l.relocations.isAway(q.id) || !d.stillValid(c.View(), rec) {
		return nil
	}
	if cs.l.relocations.isInTransit(q.id) && arguments.RulesOf(rec).DeadLetter {
		return nil // the leader cannot tell which messages are due for dead-lettering
	}
	return rec
}

// removeQueue removes the messages of a deleted queue, except those in a handover; it is called again when
// the handovers end, and when those of its final dead letters have begun. The state keeps just the messages of
// handovers, so the removal of the whole queue waits for older moves. The trash may keep the messages; see
// trashedqueue.go.
func (cs *closings) removeQueue(id mq.QueueID) {
	remove := func() {
		// The caller has seen the deletion, but a stream may have been restored since.
		v := cs.host.View()
		if cs.streams != nil && (v.QueueByID(id) != nil || v.KeepsStream(id)) {
			return
		}

		if entry := cs.deletionOf(v, id); entry != nil {
			cs.keepDeleted(id, entry)
			return
		}
		delete(cs.trashed.delivered, id)
		cs.l.proposer.Add(proposer.Part{Ops: queue.AppendDelete(nil, id), Own: true, Last: true})
	}

	switch {
	case cs.hasFinalLetters(id), cs.l.sender.HasOlderMoves(id):
	case cs.l.sender.HasUncommittedBegin(id): // wait for the Begin to commit, because the log may reject its entry and accept a later one
		cs.l.proposer.AfterApplied(remove)
	default:
		remove()
	}
}

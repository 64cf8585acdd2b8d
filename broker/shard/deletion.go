package shard

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// For queue.delete with if-unused or if-empty, the leader blocks everything that could falsify the condition:
// consumes, gets and declares must be retried, and batches for the queue wait. It then commits an empty entry
// behind all admitted batches, checks the condition, and deletes the queue from the metadata. The block lasts
// until the outcome is known or the term ends. The next leader admits new messages; if the deletion had
// already been sent to the metadata leader, they are deleted with the queue.

// deleteWait is how long a queue stays blocked while its deletion from the metadata is pending. After that
// the client gets a timeout, and the outcome is unknown.
const deleteWait = 5 * time.Second

// deletions deletes queues on a condition or when they are unused, and removes their messages.
type deletions struct{ featureBase }

type queueDeletion struct {
	inProgress       bool   // the queue is being deleted, so it accepts no consumer, get or declare
	consumerEnded    bool   // a consumer has ended since the last one was attached
	consumerEndIndex uint64 // the metadata index at which a consumer last ended
	retryPending     bool   // an auto-deletion has failed, and is retried unless a client declares the queue
	lastUse          lastUse
}

// lastUse is the latest use of a queue that this leader has seen. Auto-deletion depends on it.
type lastUse uint8

const (
	useUnknown lastUse = iota
	useConsume         // a consumer was attached
	useDeclare         // the queue was declared while it had no consumer
)

// allowsAutoDelete reports whether the end of a consumer that is unknown to this leader may trigger an
// auto-deletion. Below meta.LevelRedeclare, declares are not logged. If the detach request is late, an
// earlier leader may therefore have accepted a declare, and confirmed messages, since the consumer ended.
func (u lastUse) allowsAutoDelete(late bool) bool { return u == useConsume || u == useUnknown && !late }

type conditionalDelete struct {
	request           peer.Request
	q                 *leaderQueue
	ifUnused, ifEmpty bool
	readyCount        uint64 // messages that are deleted with the queue
}

func (ds *deletions) serveDelete(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	r := &conditionalDelete{request: a, ifUnused: p.Bool(), ifEmpty: p.Bool()}
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	if r.ifUnused && !ds.l.resumes.knowsAllConsumers(ds.host.View(), ds.l.ensureQueue(rec)) {
		a.TryAgain() // not all consumers are known yet
		return
	}
	r.q = ds.l.ensureQueue(rec)
	if r.q.deletion.inProgress {
		a.TryAgain() // another deletion is in progress
		return
	}
	if e := ds.checkConditions(r); e != nil {
		a.Fail(e)
		return
	}
	r.q.deletion.inProgress = true
	ds.l.batches.block(r.q)
	ds.l.lastToken++
	ds.l.requests.add(rec.ID, deleteRequest, request{Request: a, key: ds.l.lastToken, detail: r})
	ds.l.proposer.Propose(queue.AppendPurge(nil, rec.ID, 0, nil, ds.l.lastToken))
}

// checkConditions returns the reason why a queue must not be deleted, or nil.
func (ds *deletions) checkConditions(r *conditionalDelete) *mq.Error {
	st := ds.l.queueCounts(r.q.id)
	r.readyCount = st.Ready
	switch {
	case r.ifUnused && st.Consumers > 0:
		return r.q.rec.InUseError()
	case r.ifEmpty && (st.Ready > 0 || r.q.dispatcher.Deferred() > 0 || ds.l.moves.isMoving(r.q.id)): // delayed and moving messages are not held by a client, so they count too
		return r.q.rec.NotEmptyError()
	}
	return nil
}

// continueDelete runs when all batches that were admitted before the block are applied.
func (ds *deletions) continueDelete(r *conditionalDelete) {
	e := ds.checkConditions(r)
	switch {
	case ds.l.queues[r.q.id] != r.q: // another request has deleted it
		r.request.OK(fields.AppendUint(fields.AppendUint(nil, 0), 0))
		ds.endDeletion(r.q)
	case e != nil:
		r.request.Fail(e)
		ds.endDeletion(r.q)
	default:
		stillValid := func(v *meta.View, _ *meta.Queue) bool { return !r.ifUnused || ds.hasNoConsumers(v, r.q) }
		ds.deleteQueue(r.q, deleteWait, stillValid, func(deleted bool, err error) { ds.finishDelete(r, deleted, err) })
	}
}

// deleteQueue is the only way in which a leader deletes a queue. The leader's own View may be stale, so the
// queue is deleted only if a current View has it in this group, this node still leads, the queue is not about
// to leave, no expired message waits to be dead-lettered, and stillValid returns true for that View.
// stillValid is called with mu held, and done without it.
func (ds *deletions) deleteQueue(q *leaderQueue, timeout time.Duration, stillValid func(*meta.View, *meta.Queue) bool, done func(deleted bool, err error)) {
	confirm := func(c meta.Current) bool {
		ds.mu.Lock()
		defer ds.mu.Unlock()
		rec := ds.residentQueue(c.View(), q.id)
		return rec != nil && ds.l.stillServes(q) && ds.log.Lease() && !ds.l.relocations.isAway(q.id) &&
			!ds.l.exits.isThrottled(q) && !q.exits.headOnDisk && stillValid(c.View(), rec)
	}
	ds.l.waiters.beforeDeletion(q, func() { ds.host.Delete(q.id, timeout, confirm, done) }, func() { go done(false, nil) })
}

// hasNoConsumers reports whether it is certain that a queue has no consumer.
func (ds *deletions) hasNoConsumers(v *meta.View, q *leaderQueue) bool {
	return q.dispatcher.Consumers() == 0 && ds.l.resumes.knowsAllConsumers(v, q)
}

// finishDelete takes mu and responds to a conditional deletion. It responds even if the term has ended;
// otherwise the next leader would check the conditions again while the queue is being deleted.
func (ds *deletions) finishDelete(r *conditionalDelete, deleted bool, err error) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	switch {
	case err != nil:
		r.request.Fail(err)
	case !deleted:
		r.request.TryAgain() // the retry checks the conditions again, possibly on another leader
	default:
		r.request.OK(fields.AppendUint(fields.AppendUint(nil, r.readyCount), ds.host.View().Index()))
	}
	if !ds.l.termEnded {
		ds.endDeletion(r.q)
		ds.l.dispatch()
	}
}

// endDeletion unblocks a queue whose deletion has succeeded or failed.
func (ds *deletions) endDeletion(q *leaderQueue) {
	q.deletion.inProgress = false
	ds.l.batches.unblock(q)
	if ds.l.queues[q.id] == q {
		ds.l.queueTTL.restart(q)
		ds.autoDeleteIfUnused(q)
	}
	if !q.deletion.inProgress {
		ds.l.requests.respond(q.id, detachRequest, nil, func(a peer.Request) { a.OK(nil) })
	}
}

// noteConsumerEnd records that a consumer has ended. at is the metadata index of its node at that time.
func (q *leaderQueue) noteConsumerEnd(at uint64) {
	q.deletion.consumerEnded, q.deletion.consumerEndIndex = true, max(q.deletion.consumerEndIndex, at)
}

// endedSinceDeclare reports whether a consumer has ended after the last declare of a queue. The declaring
// client regards the queue as new, so the end of an earlier consumer must not delete it. A node whose
// metadata lag behind reports too low an index, which can only prevent a deletion.
func (q *leaderQueue) endedSinceDeclare(rec *meta.Queue) bool {
	return rec != nil && q.deletion.consumerEndIndex >= rec.Redeclared
}

// autoDeleteIfUnused deletes an auto-delete queue whose last consumer has ended, once all nodes have reported
// their consumers. It also restarts the x-expires timer.
func (ds *deletions) autoDeleteIfUnused(q *leaderQueue) {
	ds.l.consumers.attachRefused(q)
	if v := ds.host.View(); q.rec.AutoDelete && q.deletion.consumerEnded && !q.deletion.inProgress && q.endedSinceDeclare(v.QueueByID(q.id)) && ds.hasNoConsumers(v, q) {
		ds.deleteUnused(q, q.endedSinceDeclare)
	}
	if q.idleTimer.hadConsumer && q.dispatcher.Consumers() == 0 {
		q.idleTimer.hadConsumer = false
		ds.l.queueTTL.restart(q)
	}
}

// A transient queue ends with its node. Once that node is stopping, a declare from another node must therefore
// not succeed for the queue. The requester repeats the declare until the queue is deleted, as for any deletion
// in progress, and then creates a queue on its own node. No record of the declare is kept, so it may be
// repeated or abandoned. If this process dies, the other nodes end its incarnation, which deletes the queue.
//
// Deleting the queue before the incarnation ends is safe if no client has a consumer or holds a message: the
// remaining messages end with the node anyway, and deleteQueue lets the dead letters leave. The node's own
// clients are served as usual, because their publishes may be waiting behind a declare. A drained node is not
// stopping: it may be revived, so it keeps its queues.

// endsBeforeClient reports whether the group's queues are about to end with this node, and a request comes
// from another node.
func (ds *deletions) endsBeforeClient(a peer.Request) bool {
	_, transient := ds.group.Local()
	return transient && ds.stopping != nil && ds.stopping() && a.From != ds.lane.Self()
}

// releaseName deletes a transient queue of a stopping node unless it is in use, so that messages reach its
// successor without waiting for the rest of the shutdown.
func (ds *deletions) releaseName(q *leaderQueue) {
	noneHeld := func(*meta.Queue) bool { return ds.l.queueCounts(q.id).Unacked <= uint64(q.dispatcher.Deferred()) }
	if noneHeld(q.rec) && ds.hasNoConsumers(ds.host.View(), q) {
		ds.deleteUnused(q, noneHeld)
	}
}

const autoDeleteRetryDelay = time.Second

// finishDeleteUnused handles the outcome of deleteUnused. If retry is set, the auto-deletion is repeated later.
func (ds *deletions) finishDeleteUnused(q *leaderQueue, retry bool) {
	ds.endDeletion(q)
	ds.l.dispatch()
	q.deletion.retryPending = retry
	if retry {
		ds.l.after(autoDeleteRetryDelay, func() { ds.retryAutoDelete(q) })
	}
}

// retryAutoDelete repeats an auto-deletion, unless the queue has a consumer or was declared since the failed
// attempt. The declaring client regards it as a new queue that has never had a consumer. A passive declare
// does not count.
func (ds *deletions) retryAutoDelete(q *leaderQueue) {
	if ds.l.stillServes(q) && q.deletion.retryPending && q.dispatcher.Consumers() == 0 {
		q.deletion.consumerEnded = true
		ds.autoDeleteIfUnused(q)
		ds.l.dispatch()
	}
}

// QueueDeleted handles the deletion of a queue from the metadata. It needs no Current: queue ids are not
// reused, so a deletion is final, and rec, the queue's last record, has its final policy.
func (s *Replica) QueueDeleted(rec *meta.Queue) {
	s.withLeader(func(l *leader) { l.deletions.queueDeleted(rec) })
}

func (ds *deletions) queueDeleted(rec *meta.Queue) {
	id := rec.ID
	st, q := ds.state.Queue(id), ds.l.queues[id]
	if q == nil && st != nil && st.HasHandovers() {
		q = ds.l.ensureQueue(rec)
	}
	if q != nil {
		ds.withdrawRemainingDeadLetters(q, rec)
		ds.l.exits.decideBy(rec, q, ^uint64(0))
		ds.l.exits.commit(q)
	}
	ds.l.exits.logRemoval(rec, mq.QueueDeleted, ds.l.queueCounts(id).Ready)
	ds.l.forgetQueue(id)
	ds.removeQueue(id)
	ds.l.relocations.unblockQueue(id)
	if q != nil {
		ds.l.batches.unblock(q)
		ds.l.dispatch()
	}
}

// withdrawRemainingDeadLetters withdraws the dead letters that waited at the head of a deleted queue because it
// was throttled.
func (ds *deletions) withdrawRemainingDeadLetters(q *leaderQueue, rec *meta.Queue) {
	ds.l.policies.applyRecord(q, rec)
	if st := ds.state.Queue(q.id); st != nil && q.rules.DeadLetter && ds.l.opened && !ds.l.relocations.isInTransit(q.id) {
		q.exits.queueDeleted = true
		ds.l.expiries.removeHeads(q, st, ds.nowMs())
	}
}

// removeQueue removes the messages of a deleted queue, except those in a handover; it is called again when
// the handovers end. If the handovers are in the log, the state keeps just their messages. If they exist only
// in this leader's memory, the removal of the whole queue waits for them.
func (ds *deletions) removeQueue(id mq.QueueID) {
	ds.l.ensureRecording() // so that the messages are counted
	remove := func() { ds.l.proposer.Add(proposer.Part{Ops: queue.AppendDelete(nil, id), Own: true, Last: true}) }
	switch {
	case ds.l.sender.HasUnloggedHandovers(id):
	case ds.l.sender.HasUncommittedBegin(id): // wait for the Begin to commit, because the log may reject its entry and accept a later one
		ds.l.proposer.Add(proposer.Part{Own: true, Applied: remove})
	default:
		remove()
	}
}

// removeCancelledCopy removes the copy of a queue whose move to this group was cancelled.
func (ds *deletions) removeCancelledCopy(id mq.QueueID) {
	attempt := ds.state.Queue(id).Attempt() // naming the attempt protects the copy of a later attempt
	ds.l.proposer.Propose(queue.AppendStep(nil, queue.StepDiscard, id, attempt, nil))
}

// removeLeftovers removes the state of a queue that is deleted, or whose move to this group was cancelled.
// Entries that were in flight can recreate such a queue. The conditions are those of Sweep, which hold at any
// time. A queue that the leader serves, or that has handovers, is left to QueueDeleted and handovers.Drained.
func (ds *deletions) removeLeftovers(id mq.QueueID) {
	switch view, st := ds.host.View(), ds.state.Queue(id); {
	case st == nil:
	case ds.isCancelledCopy(view, id):
		ds.removeCancelledCopy(id)
	case view.IsDeleted(id) && ds.l.queues[id] == nil && !st.HasHandovers():
		ds.removeQueue(id)
	}
}

// removeLeftoversOfEntry calls removeLeftovers for the queues that an entry has added to.
func (ds *deletions) removeLeftoversOfEntry(fx *queue.Effects) {
	var ids []mq.QueueID
	addID := func(id mq.QueueID) {
		if ds.l.queues[id] == nil && (len(ids) == 0 || ids[len(ids)-1] != id) {
			ids = append(ids, id)
		}
	}
	for i := range fx.Enqueued {
		addID(fx.Enqueued[i].Queue)
	}
	for i := range fx.Streamed {
		addID(fx.Streamed[i].Queue)
	}
	for _, r := range fx.Relocations {
		if r.Step != queue.StepDiscard {
			addID(r.Queue)
		}
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		ds.removeLeftovers(id)
	}
}

// MoveCancelled handles the cancellation of a queue's move to this group, or the deletion of that queue.
func (s *Replica) MoveCancelled(id mq.QueueID) {
	s.withLeader(func(l *leader) { l.deletions.removeLeftovers(id) })
}

// Sweep removes queues that are not in the metadata: a deletion can coincide with a change of leader. It
// also drops incomplete large messages whose senders have ended.
func (s *Replica) Sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	view := s.host.View()
	s.savedCounters.forgetDeleted(view)
	if s.leader != nil {
		s.leader.deletions.sweep(view)
	}
}

func (ds *deletions) sweep(view *meta.View) {
	ds.l.relocations.resolveAllAway()
	for _, id := range ds.state.Queues() {
		if ds.isCancelledCopy(view, id) {
			ds.removeCancelledCopy(id)
		} else if q := ds.l.queues[id]; view.IsDeleted(id) && (q == nil || len(q.exits.undecided) == 0) { // with undecided messages, QueueDeleted removes the queue instead
			ds.l.forgetQueue(id)
			ds.removeQueue(id)
		}
	}
	ds.state.EachStaged(func(node uint32, incarnation mq.IncarnationID) {
		if _, ok := view.IncarnationNode(incarnation); !ok && uint64(incarnation) <= view.Index() && !ds.l.batches.mayContinueMessage(view, node, incarnation) {
			ds.l.proposer.Propose(queue.AppendDiscardPartial(nil, node, incarnation))
		}
	})
}

// deleteUnused deletes an unused queue. Clients cannot use the queue until the outcome is known. stillUnused
// reports whether the reason for the deletion still holds for the queue's current record.
func (ds *deletions) deleteUnused(q *leaderQueue, stillUnused func(*meta.Queue) bool) {
	consumerEnded := q.deletion.consumerEnded
	q.deletion.consumerEnded, q.deletion.inProgress = false, true
	ds.l.requests.retryGets(q.id, nil)
	stillValid := func(v *meta.View, rec *meta.Queue) bool { return stillUnused(rec) && ds.hasNoConsumers(v, q) }
	ds.deleteQueue(q, peer.ChangeWait, stillValid, func(deleted bool, _ error) {
		ds.l.ifLeading(func() { ds.finishDeleteUnused(q, consumerEnded && !deleted) })
	})
}

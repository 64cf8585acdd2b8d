package shard

import (
	"time"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/route/loss"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// A leader deletes a queue on a condition (if-unused, if-empty, auto-delete or x-expires) in three steps. It
// stops accepting consumers, gets and declares, which could falsify the condition. It waits until the queue's
// dead letters are in the log, and checks the condition against current metadata. It then closes the queue in
// the log (closing.go).

// deleteWait is how long a client's deletion waits for the metadata. After that the client gets a timeout,
// and the outcome is unknown.
const deleteWait = 5 * time.Second

// deletions decides the deletion of queues, and removes their messages.
type deletions struct{ featureBase }

// deletion is one attempt to delete a queue.
type deletion struct {
	lossReason string // set if the queue deletes itself; see package loss

	ifEmpty bool
	// byRequester is set if the requesting node deletes the queue from the metadata, with its audit record.
	// done is then called as soon as the queue is closed.
	byRequester bool
	timeout     time.Duration
	// stillValid reports whether the condition holds under a current View. It is called with mu held.
	stillValid func(*meta.View, *meta.Queue) bool
	done       deletionCallback
}

// deletionCallback receives the outcome of a deletion once, without mu, even if the term has ended. After an
// error the outcome is unknown.
type deletionCallback func(deleted bool, err error)

type conditionalDelete struct {
	request           peer.Request
	q                 *leaderQueue
	ifUnused, ifEmpty bool
	readyCount        uint64 // messages that are deleted with the queue
}

func (ds *deletions) serveDelete(a peer.Request, rec *meta.Queue, remove peer.Remove) {
	r := &conditionalDelete{request: a, ifUnused: remove.IfUnused, ifEmpty: remove.IfEmpty}
	if r.ifUnused && !ds.l.homes.knowsAllConsumers(ds.host.View(), ds.l.ensureQueue(rec)) {
		a.TryAgain() // not all consumers are known yet
		return
	}
	r.q = ds.l.ensureQueue(rec)
	if r.q.deleting {
		a.TryAgain() // another deletion is in progress
		return
	}
	if e := ds.checkConditions(r); e != nil {
		a.Fail(e)
		return
	}
	r.q.deleting = true
	ds.deleteQueue(r.q, &deletion{
		ifEmpty: r.ifEmpty, timeout: deleteWait,
		stillValid: func(v *meta.View, _ *meta.Queue) bool {
			return ds.checkConditions(r) == nil && (!r.ifUnused || ds.hasNoConsumers(v, r.q))
		},
		done: func(deleted bool, err error) {
			ds.finishDelete(r, deleted, err)
			ds.l.ifLeading(func() { ds.endDeletion(r.q) })
		},
	})
}

// prepareUnconditional sends the response to a node that is about to delete a queue. If the queue may have dead
// letters left, it is closed first, because a later leader would not find their address in the metadata.
func (ds *deletions) prepareUnconditional(a peer.Request, rec *meta.Queue, response peer.QueueStat) {
	st := ds.state.Queue(rec.ID)
	if st == nil || st.Count() == 0 || !arguments.RulesOf(rec).DeadLetter {
		a.OK(peer.CallStat, response)
		return
	}
	q := ds.l.ensureQueue(rec)
	q.deleting = true
	ds.deleteQueue(q, &deletion{
		byRequester: true, timeout: deleteWait,
		stillValid: func(*meta.View, *meta.Queue) bool { return true },
		done: func(closed bool, err error) {
			if closed || err != nil {
				a.OK(peer.CallStat, response)
			} else {
				a.TryAgain()
			}
			ds.l.ifLeading(func() { ds.endDeletion(q) })
		},
	})
}

// checkConditions returns the reason why a queue must not be deleted, or nil.
func (ds *deletions) checkConditions(r *conditionalDelete) *mq.Error {
	st := ds.l.queueCounts(r.q.id)
	r.readyCount = st.Ready - min(st.Ready, uint64(r.q.dispatcher.Expired())) // dead letters outlive the queue
	switch {
	case r.ifUnused && (st.Consumers > 0 || arguments.HasSharedMember(ds.host.View(), r.q.rec)):
		return r.q.rec.InUseError()
	case r.ifEmpty && (r.readyCount > 0 || r.q.dispatcher.Deferred() > 0 || ds.hasScheduled(r.q) || ds.l.moves.isMoving(r.q.id)): // delayed and moving messages are not held by a client, so they count too
		return r.q.rec.NotEmptyError()
	}
	return nil
}

// deleteQueue is the only way in which a leader decides a deletion. The caller has set q.deleting.
func (ds *deletions) deleteQueue(q *leaderQueue, d *deletion) {
	proceed := func() { ds.l.closings.closeIfValid(q, d) }
	ds.l.waiters.beforeDeletion(q, proceed, func() { go d.done(false, nil) })
}

// hasNoConsumers reports whether it is certain that a queue has no consumer.
func (ds *deletions) hasNoConsumers(v *meta.View, q *leaderQueue) bool {
	return q.dispatcher.Consumers() == 0 && ds.l.homes.knowsAllConsumers(v, q)
}

// finishDelete takes mu and responds to a conditional deletion.
func (ds *deletions) finishDelete(r *conditionalDelete, deleted bool, err error) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	switch {
	case err != nil:
		r.request.Fail(err)
	case !deleted:
		r.request.TryAgain() // the retry checks the conditions again, possibly on another leader
	default:
		r.request.OK(peer.CallRemove, peer.Removed{Ready: r.readyCount, Index: ds.host.View().Index()})
	}
}

// endDeletion is called when the deletion of a queue has succeeded or failed.
func (ds *deletions) endDeletion(q *leaderQueue) {
	q.deleting = false
	if ds.l.queues[q.id] == q {
		ds.l.markDirty(q)
		ds.l.queueTTL.restart(q)
		ds.autoDeleteIfUnused(q)
	}
	if !q.deleting {
		ds.l.requests.respond(q.id, detachRequest, nil, peer.Request.Done)
	}
}

// endedSinceDeclare reports whether a consumer has ended after the last declare of a queue. The declaring
// client regards the queue as new, so the end of an earlier consumer must not delete it. A node whose
// metadata lag behind reports too low an index, which can only prevent a deletion.
func (q *leaderQueue) endedSinceDeclare(rec *meta.Queue) bool {
	return rec != nil && q.use.consumerEndIndex >= rec.Redeclared
}

// autoDeleteIfUnused deletes an auto-delete queue whose last consumer has ended, once all nodes have reported
// their consumers. It also restarts the x-expires timer.
func (ds *deletions) autoDeleteIfUnused(q *leaderQueue) {
	ds.l.consumers.attachRefused(q)
	if v := ds.host.View(); q.rec.AutoDelete && !q.remoteUse.declareWaits && q.use.consumerEnded && !q.deleting && q.endedSinceDeclare(v.QueueByID(q.id)) && ds.hasNoConsumers(v, q) {
		ds.deleteUnused(q, loss.AutoDeleted, q.endedSinceDeclare)
	}
	if q.idleTimer.hadConsumer && q.dispatcher.Consumers() == 0 {
		q.idleTimer.hadConsumer, q.idleTimer.reprieve = false, reprieve{}
		if !q.rec.AutoDelete && !q.rec.Exclusive && !ds.l.relocations.isInTransit(q.id) {
			ds.countLoss(loss.LastConsumer, q.rec, loss.LastLeft, 1)
		}
		ds.l.queueTTL.restart(q)
	}
}

const autoDeleteRetryDelay = time.Second

// finishDeleteUnused handles the outcome of deleteUnused. If retry is set, the auto-deletion is repeated later.
func (ds *deletions) finishDeleteUnused(q *leaderQueue, retry bool) {
	ds.endDeletion(q)
	q.use.retryPending = retry
	if retry {
		ds.l.after(autoDeleteRetryDelay, func() { ds.retryAutoDelete(q) })
	}
}

// retryAutoDelete repeats an auto-deletion, unless the queue has a consumer or was declared since the failed
// attempt. The declaring client regards it as a new queue that has never had a consumer. A passive declare
// does not count.
func (ds *deletions) retryAutoDelete(q *leaderQueue) {
	if ds.l.stillServes(q) && q.use.retryPending && q.dispatcher.Consumers() == 0 {
		q.use.consumerEnded = true
		ds.autoDeleteIfUnused(q)
	}
}

// deleteUnused deletes an unused queue. Clients cannot use the queue until the outcome is known. stillUnused
// reports whether the reason for the deletion still holds for the queue's current record.
func (ds *deletions) deleteUnused(q *leaderQueue, reason string, stillUnused func(*meta.Queue) bool) {
	consumerEnded, record := q.use.consumerEnded, q.rec
	q.use.consumerEnded, q.deleting = false, true
	ds.l.requests.retryGets(q.id, nil)
	ds.deleteQueue(q, &deletion{
		timeout:    peer.ChangeWait,
		lossReason: reason,
		stillValid: func(v *meta.View, rec *meta.Queue) bool { return stillUnused(rec) && ds.hasNoConsumers(v, q) },
		done: func(deleted bool, _ error) {
			if deleted {
				ds.countLoss(loss.Queue, record, reason, 1)
			}
			ds.l.ifLeading(func() { ds.finishDeleteUnused(q, consumerEnded && !deleted) })
		},
	})
}

// expireQueues acts on the timer of queueTTL that has just fired, if any.
func (ds *deletions) expireQueues() {
	q, turnBegan := ds.l.queueTTL.takeFired()
	if q != nil {
		ds.expireQueue(q)
	}
	if turnBegan {
		ds.expireDue()
	}
}

// expireQueue deletes a queue whose x-expires period has elapsed. If the queue has consumers, it is kept, and
// the period restarts when the last consumer ends.
func (ds *deletions) expireQueue(q *leaderQueue) {
	qt := ds.l.queueTTL
	if !q.idleTimer.isRunning() || time.Now().Before(q.idleTimer.deadline) {
		return // stopped or restarted
	}
	if !qt.mayDelete() {
		qt.addDue(q.id)
		return
	}
	q.idleTimer.stop()
	switch {
	case q.deleting || q.dispatcher.Consumers() > 0:
	case q.idleTimer.migrating || isMigrating(ds.host.View(), q.rec):
		qt.restart(q)
	case !ds.l.homes.knowsAllConsumers(ds.host.View(), q):
		qt.expireAfter(q, expireRetry)
	default:
		qt.deleting = append(qt.deleting, q.id)
		ms := q.rules.ExpiresMs
		ds.deleteUnused(q, loss.Unused, func(rec *meta.Queue) bool {
			return arguments.Expires(rec) == ms && !q.idleTimer.isRunning() && !isMigrating(ds.host.View(), rec)
		})
	}
}

func (ds *deletions) expireDue() {
	qt := ds.l.queueTTL
	for i := 0; i < expiriesMax && len(qt.due) > 0 && qt.mayDelete(); i++ {
		id := qt.due[0]
		qt.due = qt.due[1:]
		d, isDormant := qt.dormant[id]
		if isDormant && !d.isDue { // a policy has restarted its period
			continue
		}
		q := ds.l.findQueue(id)
		delete(qt.dormant, id) // also if the queue is gone
		if q != nil {
			ds.expireQueue(q)
		}
	}
	if len(qt.due) > 0 {
		qt.scheduleTurn()
	}
}

// hasScheduled includes the messages that are due, and on their way to the queue's end.
func (ds *deletions) hasScheduled(q *leaderQueue) bool {
	if ds.state.Queue(q.id) == nil {
		return false
	}

	for _, why := range ds.l.sender.MessagesInHandover(q.id) {
		if why == address.DelayOver {
			return true
		}
	}
	return q.dispatcher.Scheduled() > 0
}

package shard

import (
	"warren/broker/dispatch"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// leaderQueue is a leader's state of one queue.
type leaderQueue struct {
	// All features may use these fields.
	id                  mq.QueueID
	rec                 *meta.Queue
	rules               arguments.Rules
	ranking             arguments.Priorities // by which the dispatcher sorts; see rerank
	dispatcher          *dispatch.Queue
	stats               mq.MessageStats // counted while this node has led the queue
	waits               mq.WaitTimes    // counted in this term
	lastPurgeToken      uint64
	dirty               bool
	undone              queueUndone
	checksDeliveryLimit bool // the next dispatch compares earlier failures with the delivery limit
	deleting            bool // a deletion is in progress, so the queue accepts no consumer, get or declare
	awaitsView          bool // rec may predate a pause or a change; see pauses.catchUp

	// Each remaining field belongs to the feature that its comment names, and is hidden from those below it.
	sampling         queueSampling     // statistics
	reportedNodes    []mq.NodeID       // arrivals: nodes that have reported their consumers since the queue moved here
	remoteUse        remoteUse         // relocations
	epoch            queueEpoch        // epochs
	bucket           *tokenBucket      // rates; nil without a rate limit
	marks            queueMarks        // highWaters
	sizes            *bodySizes        // sizes; nil without a limit in bytes
	held             queueHeld         // heldLimits
	idleTimer        idleTimer         // queueTTL
	examination      queueExamination  // examiner
	keys             *queueKeys        // keyOrders; nil unless the queue is ordered by key
	retries          *delayedRetries   // retries; nil until a message is delayed
	keeping          queueKeeping      // keeping
	exits            queueExits        // exits
	pendingReturns   pendingReturns    // returns
	deliveryCounts   deliveryCounts    // returns
	timeout          queueTimeout      // timeouts
	expiry           queueExpiry       // expiries
	schedule         *queueSchedule    // schedules; nil while no message is scheduled
	length           queueLength       // lengthLimits
	recordIndex      uint64            // pauses: rec is at least as new as this metadata index
	refusedConsumers []refusedConsumer // consumers
	use              queueUse          // consumers
	turns            windowTurns       // deliveries
	watches          []*demandWatch    // demands
	waiters          []*waiter         // waiters, in the order of arrival
	closing          *deletion         // closings; set while the closing is proposed, which pauses dispatch
}

// count returns the number of messages that are not scheduled.
func (q *leaderQueue) count(st *queue.Queue) uint64 {
	return st.Count() - min(st.Count(), uint64(q.dispatcher.Scheduled()))
}

// findQueue returns a queue, creating its leaderQueue if necessary. It returns nil if the queue is
// closed, deleted, in another group, or not in the View yet.
func (l *leader) findQueue(id mq.QueueID) *leaderQueue {
	if q := l.queues[id]; q != nil {
		return q
	}
	if rec := l.residentQueue(l.host.View(), id); rec != nil {
		return l.ensureQueue(rec)
	}
	return nil
}

func (l *leader) ensureQueue(rec *meta.Queue) *leaderQueue {
	if q := l.queues[rec.ID]; q != nil {
		return q
	}
	q := &leaderQueue{id: rec.ID, rec: rec, rules: arguments.RulesOf(rec)}
	if l.hasUndone(rec.ID) {
		q.undone.note()
	}
	q.ranking = q.wantedRanking()
	q.dispatcher = l.newDispatcher(q)
	q.dispatcher.Tune(&l.limits)
	l.sizes.trackSizes(q)
	l.rates.applyRules(q)
	st := l.state.Queue(rec.ID)
	if st != nil {
		q.expiry.mayExpire = st.Count() > 0 // assumed until the messages have been examined
		q.epoch.number = st.Epoch()
		l.rankAll(q, st)
		l.highWaters.inherit(q, st)
		l.undelivered.inherit(q)
		l.keyHolders.inherit(q, st)
	}
	l.queues[rec.ID] = q
	if st != nil && st.HasHandovers() {
		l.withdrawInherited(q, st)
	}
	if st != nil && st.Count() > 0 && !l.passive {
		l.schedules.inherit(q)
		l.expiries.findEarly(q)
	}
	if l.arrivals.arrivedAt(q) != 0 {
		l.arrivals.awaitReports(q, l.homes.resumedNodes)
		l.settlements.beginEarly(q)
	}
	l.savedCounters.restore(q)
	if rec.Role != meta.ClientQueue {
		l.statistics.replaceSample(rec.ID, queueSample{}) // statistics.start may have counted it as a client's queue
	}
	l.statistics.markChanged(q)
	if st != nil && st.HasNotes() {
		l.returns.inherit(q, st)
	}
	l.moves.inherit(q)
	l.keeping.applyRules(q, arguments.Rules{MaxLength: -1, MaxBytes: -1})
	l.queueTTL.startTimer(q)
	return q
}

// forgetQueue drops the leader's state of a queue that is deleted or has left the group.
func (l *leader) forgetQueue(id mq.QueueID) {
	delete(l.undelivered.pending, id)
	delete(l.queueTTL.dormant, id)
	l.highWaters.forgetStart(id)
	l.statistics.replaceSample(id, queueSample{})
	q := l.queues[id]
	if q == nil {
		return
	}
	delete(l.queues, id)
	for _, f := range l.features {
		f.forget(q)
	}
	l.requests.failQueue(q.rec)
}

// activateQueues activates the queues that need work even if no client uses them.
func (l *leader) activateQueues() {
	view := l.host.View()
	for rec := range view.QueuesOf(l.group) {
		if arguments.Expires(rec) >= 0 && !l.state.IsClosed(rec.ID) && !l.queueTTL.keepDormant(rec) {
			l.ensureQueue(rec) // starts its timer
		}
	}
	for _, id := range l.state.Queues() {
		if rec := l.residentQueue(view, id); rec != nil { // otherwise it is deleted, or QueuesCreated follows
			l.activateQueue(rec)
		}
	}
}

// activateQueue marks a queue for dispatch if it has messages that expire or are scheduled, a limit, delivery counts or handovers.
func (l *leader) activateQueue(rec *meta.Queue) {
	st := l.state.Queue(rec.ID)
	if st == nil || l.queues[rec.ID] != nil {
		return
	}
	if st.Epoch() != 0 && st.HighWater() > st.Last() { // see highWaters.adjust
		l.markDirty(l.ensureQueue(rec))
		return
	}
	if st.Count() == 0 {
		return
	}

	hasRules := l.bodies.MayExpire(uint64(rec.ID)) || arguments.RulesOf(rec).DropsHead() || rec.Role != meta.ClientQueue
	if hasRules || st.HasNotes() || st.HasHandovers() || l.state.HasMoves(rec.ID) {
		l.markDirty(l.ensureQueue(rec))
	}
}

// QueuesCreated handles new queues in the metadata. Some need work even if no client uses them: queues with
// x-expires and, after a restart of all nodes, queues that already hold messages. The latter case arises
// because a group may elect a leader before that node has loaded the metadata again.
func (s *Replica) QueuesCreated(recs []*meta.Queue) {
	s.withActiveLeader(func(l *leader) {
		view := l.host.View()
		for _, rec := range recs {
			rec = l.residentQueue(view, rec.ID)
			if rec == nil {
				continue // deleted or moved since
			}
			if arguments.Expires(rec) >= 0 {
				l.ensureQueue(rec)
			}
			if l.opened { // otherwise activateQueues follows
				l.activateQueue(rec)
			}
		}
	})
}

// QueuesChanged applies changed arguments and policies to queues and their messages at once. A message keeps the TTL that
// it got during routing, as in RabbitMQ. A changed consumer timeout is not applied here: the consumer's node
// sends it.
func (s *Replica) QueuesChanged(recs []*meta.Queue) {
	s.withActiveLeader(func(l *leader) { // a later leader reads the records when it needs them
		for _, rec := range recs {
			l.queueChanged(rec)
		}
	})
}

func (l *leader) queueChanged(rec *meta.Queue) {
	st, q := l.state.Queue(rec.ID), l.queues[rec.ID]
	rec = l.residentQueue(l.host.View(), rec.ID)
	if rec == nil {
		return // ensureQueue reads the record if the queue appears later
	}
	if q == nil {
		if l.queueTTL.keepDormant(rec) {
			return
		}
		rules := arguments.RulesOf(rec)
		if rules.ExpiresMs >= 0 || st != nil && st.Count() > 0 && rules.Limited() {
			l.markDirty(l.ensureQueue(rec))
		}
		return
	}
	l.policies.applyRecord(q, rec)
}

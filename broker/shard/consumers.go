package shard

import (
	"slices"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// consumers attaches and detaches the consumers of the leader's queues, and tracks their credit.
type consumers struct{ featureBase }

// Credit returns link credit for deliveries that were written to a client's socket.
func (s *Replica) Credit(c peer.Credit) {
	s.withTerm(c.Term, func(l *leader) { l.consumers.applyCredit(&c) })
}

func (cs *consumers) applyCredit(c *peer.Credit) {
	cs.l.arrivals.updateDeferred(c.Key, func(a *peer.Attachment) { a.MarkRead(c.Messages, c.Bytes) })
	if q := cs.l.queues[c.Queue]; q != nil {
		q.addCredit(c.Key, c.Messages, c.Bytes)
		cs.l.markDirty(q)
	}
}

func (cs *consumers) attach(q *leaderQueue, c dispatch.Consumer) error {
	cs.l.epochs.raise(q, c.Epoch)
	cs.l.timeouts.noteTimeout(q, c.Timeout) // before Attach, which may begin a probation
	err := q.dispatcher.Attach(c)
	q.use.consumerEnded, q.idleTimer.hadConsumer = q.use.consumerEnded && err != nil, q.idleTimer.hadConsumer || err == nil
	if err == nil {
		q.use.lastUse = useConsume
	}
	return err
}

// pauseIfNoCredit stops the deliveries to a consumer if a CallAttach sets its prefetch to mq.NoCredit. It
// applies to attached and refused consumers and to those in deferred reports, even if the request itself must
// be retried. The reason is that the consumer's node may stop waiting for the response, and a message sent
// without ack after that would be lost.
func (cs *consumers) pauseIfNoCredit(id mq.QueueID, at *peer.Attachment) {
	if at.Prefetch != mq.NoCredit {
		return
	}
	if q := cs.l.queues[id]; q != nil {
		q.setPrefetch(at.Key, mq.NoCredit)
	}
	cs.l.arrivals.updateDeferred(at.Key, func(a *peer.Attachment) { a.Prefetch = mq.NoCredit })
}

func (cs *consumers) serveAttach(a peer.Request, rec *meta.Queue, at peer.Attach) {
	if cs.l.homes.resumedNodes[a.From] != at.Incarnation || !cs.l.opened {
		a.TryAgain() // a resume is pending: the requester's would omit this consumer, and another node's may report an exclusive consumer
		return
	}
	q := cs.l.ensureQueue(rec)
	if q.deleting {
		a.TryAgain() // the queue is being deleted
		return
	}
	if !at.IsUpdate && !cs.l.admitRemoteUse(a, q) {
		a.TryAgain() // retried until the queue has moved or is deleted
		return
	}
	if !at.IsUpdate && q.epoch.isStale(at.Epoch) {
		a.Fail(rec.SupersededError())
		return
	}
	if at.IsUpdate {
		q.setPrefetch(at.Key, at.Prefetch)
		cs.setTimeout(q, at.Key, at.Timeout)
	} else if err := cs.attach(q, at.Consumer); err != nil {
		a.Fail(rec.ExclusiveUseError())
		return
	}
	if !at.IsUpdate && at.Epoch != 0 && q.epoch.uncommitted {
		cs.l.requests.add(q.id, attachRequest, request{Request: a, key: at.Epoch})
	} else {
		a.Done()
	}
	cs.l.markDirty(q)
}

// serveDetach ends a consumer, which may delete its queue.
func (l *leader) serveDetach(a peer.Request, rec *meta.Queue, d peer.Detach) {
	if rec.AutoDelete && !l.opened {
		a.TryAgain() // the leader does not know yet whether this was the last consumer
		return
	}
	q := l.ensureQueue(rec)
	if d.Requeues {
		l.returns.countConsumerReturns(q, d.Key, d.HasFailed)
	}
	q.forgetRefused(d.Key)
	existed := q.dispatcher.Detach(d.Key, d.Requeues)
	switch {
	case d.Interrupted && rec.Durable:
		// The queue waits for the application to reconnect, even if other consumers have ended before.
		q.use.consumerEnded, q.use.retryPending = false, false
	case existed, d.WasAttached && q.use.lastUse.allowsAutoDelete(d.IsLate):
		// A consumer that this leader does not know ended under an earlier leader, or before its node resumed.
		q.noteConsumerEnd(d.EndIndex)
	}
	l.deletions.autoDeleteIfUnused(q)
	if q.deleting {
		l.requests.add(q.id, detachRequest, request{Request: a}) // the response follows the deletion
	} else {
		a.Done()
	}
	l.markDirty(q)
}

// reattach adds a consumer from a node's report. The deliveries that its client has not read are deducted
// from its link credit; otherwise a client that does not read would get a full credit of messages from each
// new leader. If an exclusive consumer attached while the node was unreachable, the reported consumer is
// refused and waits until the exclusive one has left.
func (cs *consumers) reattach(q *leaderQueue, a *peer.Attachment, from mq.NodeID) {
	q.forgetRefused(a.Key)
	if q.epoch.isStale(a.Epoch) {
		cs.l.epochs.cancel(a.Key)
		return
	}
	if err := cs.attach(q, a.Consumer); err != nil {
		cs.slog.Warn("cannot resume a consumer because another consumer has exclusive use of the queue", "queue", q.rec.Name, "peer", from)
		q.refusedConsumers = append(q.refusedConsumers, refusedConsumer{*a, from})
		return
	}
	q.dispatcher.DeductUnread(a.Key, a.UnreadMessages, a.UnreadBytes)
	if a.Served {
		q.dispatcher.RecordLatestDelivery(a.Key, a.Latest)
	}
}

// attachRefused attaches the refused consumers once the queue has no other consumer. This includes a consumer
// whose node is unreachable: it is suspended, and counts as a consumer until its incarnation ends.
func (cs *consumers) attachRefused(q *leaderQueue) {
	if q.dispatcher.Consumers() > 0 {
		return
	}
	for _, r := range slices.Clone(q.refusedConsumers) {
		q.forgetRefused(r.Key)
		if cs.l.homes.nodeOf[r.Key.Incarnation] == r.from { // otherwise its incarnation has ended
			cs.reattach(q, &r.Attachment, r.from)
		}
	}
}

// reconcile makes a queue's state match a node's report. It detaches the consumers that are not in reported,
// requeues the messages that are not in held, and keeps those in held checked out.
func (cs *consumers) reconcile(q *leaderQueue, incarnation mq.IncarnationID, reported map[dispatch.Key]bool, held map[mq.ConsumerID]peer.Unacked) {
	st := cs.state.Queue(q.id)
	for _, k := range q.dispatcher.Keys(incarnation) {
		if k == settledHolderKey(incarnation) {
			continue // its settlements are not committed yet
		}
		if !reported[k] {
			q.dispatcher.Detach(k, false)
		}
		q.dispatcher.Reconcile(k, held[k.Consumer].Seqs)
	}
	if st != nil {
		for consumer, h := range held {
			if q.epoch.isStale(h.Epoch) {
				continue
			}
			k := dispatch.Key{Incarnation: incarnation, Consumer: consumer}
			cs.l.timeouts.noteTimeout(q, h.Timeout) // before Claim, which records the checkout times
			q.dispatcher.Claim(k, h.Seqs, st)
			q.dispatcher.SetEpoch(k, h.Epoch)
			if h.Timeout > 0 {
				cs.l.timeouts.inherit(q, k, &h)
			}
		}
	}
	q.dispatcher.Suspend(incarnation, false)
	cs.l.markDirty(q)
}

// refusedConsumer is a reported consumer that could not be reattached because another consumer has exclusive
// use of the queue. It is attached when that consumer has left.
type refusedConsumer struct {
	peer.Attachment
	from mq.NodeID
}

// findRefused returns the refused consumer k, or nil. Its node does not know of the refusal, and sends each
// change of its settings and credit only once.
func (q *leaderQueue) findRefused(k dispatch.Key) *refusedConsumer {
	if i := slices.IndexFunc(q.refusedConsumers, func(r refusedConsumer) bool { return r.Key == k }); i >= 0 {
		return &q.refusedConsumers[i]
	}
	return nil
}

func (q *leaderQueue) setPrefetch(k dispatch.Key, prefetch uint32) {
	q.dispatcher.SetPrefetch(k, prefetch)
	if r := q.findRefused(k); r != nil {
		r.Prefetch = prefetch
	}
}

func (cs *consumers) setTimeout(q *leaderQueue, k dispatch.Key, timeout uint32) {
	q.dispatcher.SetTimeout(k, timeout)
	if r := q.findRefused(k); r != nil {
		r.Timeout = timeout
	}
	cs.l.timeouts.noteTimeout(q, timeout)
}

// updateUnattached changes a consumer that is refused, or whose report is deferred.
func (cs *consumers) updateUnattached(id mq.QueueID, k dispatch.Key, update func(*peer.Attachment)) {
	cs.l.arrivals.updateDeferred(k, update)
	q := cs.l.queues[id]
	if q == nil {
		return
	}
	if r := q.findRefused(k); r != nil {
		update(&r.Attachment)
	}
}

func (q *leaderQueue) addCredit(k dispatch.Key, messages, bytes int) {
	q.dispatcher.AddLinkCredit(k, messages, bytes)
	if r := q.findRefused(k); r != nil {
		r.MarkRead(messages, bytes)
	}
}

// forgetRefused drops a consumer that has ended, or is reported again.
func (q *leaderQueue) forgetRefused(k dispatch.Key) {
	q.refusedConsumers = slices.DeleteFunc(q.refusedConsumers, func(r refusedConsumer) bool { return r.Key == k })
}

// queueUse records the uses of a queue on which its auto-deletion depends.
type queueUse struct {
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
// auto-deletion. Only the declares of durable queues are logged. If the detach request is late, an
// earlier leader may therefore have accepted a declare, and confirmed messages, since the consumer ended.
func (u lastUse) allowsAutoDelete(late bool) bool { return u == useConsume || u == useUnknown && !late }

// noteConsumerEnd records that a consumer has ended. at is the metadata index of its node at that time.
func (q *leaderQueue) noteConsumerEnd(at uint64) {
	q.use.consumerEnded, q.use.consumerEndIndex = true, max(q.use.consumerEndIndex, at)
}

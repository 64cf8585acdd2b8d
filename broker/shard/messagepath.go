package shard

import (
	"slices"

	"warren/broker/peer"
	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
)

// This file states the order in which a leader handles a message. The features do the work of each step.
//
//  1. Admit. A node's batch is validated, and waits while one of its queues is blocked or has unknown limits. The
//     leader then decides which messages full queues refuse, and proposes the batch with that decision.
//  2. Apply. Every replica stores the messages of the committed entry (Replica.Apply). The leader passes its
//     effects to the features, marks the queues as dirty, and sends the batch's result, which confirms the publishes.
//  3. Dispatch. Each dirty queue delivers what its clients can take. Only then does it withdraw the messages that
//     have expired or exceed its length. Requests that have waited for this work come last.
//  4. Settle. An acknowledgement or a reject arrives in a batch too. Step 1 frees its credit at once, and step 2
//     removes an acknowledged message. A rejected one is withdrawn instead. The next dispatch decides by the current
//     policy whether a withdrawn message is dropped or dead-lettered (exit.go). A dead letter stays in its queue
//     until its handover has ended (package handover). Each of these removals is committed, and ends in applySettled.
//
// A feature that changes what a queue can deliver only marks it as dirty. Step 3 follows at the end of the event: the
// entries, frame, request or change of the metadata that the Replica has received, or a timer (leader.reenter).

// Step 1: admit.

// Batch receives one batch from a node's outbox and takes ownership of frame, which p reads. Settlements in
// the batch free their prefetch credit before they are committed. A batch for another term is dropped; its
// sender resends it to the new leader.
func (s *Replica) Batch(from mq.NodeID, frame []byte, p *fields.Reader) {
	term := p.Uint()
	node := p.Uint()
	o := queue.Origin{Node: uint32(node), Incarnation: mq.IncarnationID(p.Uint()), Seq: p.Uint()}
	if p.Err() != nil {
		s.slog.Warn("dropped a malformed batch", "peer", from)
		return
	}
	x := batch{Part: proposer.Part{Origin: o, Ops: p.Rest(), Frame: frame, Idle: node&peer.Urgent == 0}}
	x.deferrable = node&peer.Deferrable != 0
	s.withTerm(term, func(l *leader) { l.batches.receive(from, x) })
}

// receive admits a batch, or keeps it until its queues are unblocked.
func (in *batchReceiver) receive(from mq.NodeID, x batch) {
	o := x.Origin
	in.senders[from] = o.Incarnation
	if in.deferIfBlocked(from, o, x.Ops) {
		// Begin the settlements although the batch waits, because the node's next resume omits the messages
		// that it has settled.
		_ = queue.CheckOps(x.Ops, func(op queue.Op) { // admit reports errors
			if op.Kind == queue.Settle {
				in.beginSettlement(from, op, o.Incarnation)
			}
		})
	} else {
		in.admit(from, x)
	}
}

// admit validates a batch, and proposes or defers it.
func (in *batchReceiver) admit(from mq.NodeID, x batch) {
	// Validate the batch first, so that a faulty peer cannot add an entry to the log that no replica can
	// apply.
	o, ops := x.Origin, x.Ops
	var acks int
	var limited limitedQueues
	var checkedQueues []mq.QueueID // those of the previous message, which the next one probably repeats
	err := queue.CheckOps(ops, func(op queue.Op) {
		if op.Kind == queue.Settle {
			// A reject is urgent, because dead-lettering waits for its commit.
			x.Idle = x.Idle && !op.Rejected && !in.l.keyOrders.holdsBack(op.Queue)
			x.deferrable = x.deferrable && in.mayDeferAcks(op.Queue)
			acks += int(min(op.Last-op.First, proposer.DeferredAcksMax)) + 1
			in.beginSettlement(from, op, o.Incarnation)
			return
		}
		x.Idle = false
		x.Messages += len(op.Queues)
		x.restoresHistory = x.restoresHistory || op.Kind == queue.EnqueuedHistory
		if !slices.Equal(op.Queues, checkedQueues) {
			checkedQueues = append(checkedQueues[:0], op.Queues...)
			x.hasDeletedQueue = x.hasDeletedQueue || slices.ContainsFunc(op.Queues, in.l.isDeleted)
			in.l.highWaters.reserveForFirstMessages(op.Queues)
		}
		if op.Flags&queue.Refusable == 0 {
			return
		}
		x.hasLimitedQueue = true
		limited.add(in.l, op.Queues)
	})
	if err != nil {
		in.slog.Error("rejected a batch that cannot be applied", "peer", from, "seq", o.Seq, "err", err)
		in.reportUnreadable(from, o)
		// In a stream group, the batch number stays unused until the node has dropped its later batches too.
		// Otherwise their publishing IDs would make the resent messages of this batch look like duplicates.
		if in.group.Streams() {
			return
		}
		x.Ops = queue.ValidPrefix(ops) // its settlements are already recorded
	}
	if x.Idle && x.deferrable {
		x.DeferrableAcks = acks
	}
	in.l.homes.origins[o.Node] = from
	if in.deferIfBlocked(from, o, x.Ops) || in.deferForLimits(from, &x, &limited) {
		return
	}
	if !in.deferUntilOpen(x) {
		in.propose(x)
	}
}

// propose proposes a batch, unless a copy of it is already queued. Copies occur because a slow node resends
// its batches once for each resend request, and because a node resends a deferred batch whose result it needs.
func (in *batchReceiver) propose(x batch) {
	if in.l.proposer.Has(x.Origin) {
		if !x.Idle {
			in.l.proposer.Flush()
		}
		return
	}
	if x.hasLimitedQueue || x.hasDeletedQueue {
		x.Refusals = in.l.lengths.decideRefusals(&x)
	}
	if in.group.Streams() {
		x.After = appendStreamDeletions(nil, in.host.View(), x.Ops)
		x.Last = x.After != nil
	}
	in.l.proposer.Add(x.Part)
	if x.restoresHistory {
		in.l.highWaters.protectRestore()
	}
}

// Step 2: apply.

// applyEffects passes the effects of a committed entry to the features.
func (l *leader) applyEffects(fx *queue.Effects, commit commitTimes) {
	if l.passive {
		l.applyPassiveEffects(fx)
		return
	}
	for i := range fx.Results {
		l.lengths.applyResult(&fx.Results[i])
		l.batches.addResult(&fx.Results[i])
	}
	l.stats.Deduplicated += fx.Filtered
	for i := range fx.Enqueued {
		l.applyEnqueued(&fx.Enqueued[i], commit)
	}
	l.handovers.applyRestored(fx.RestoredLetters)
	for i := range fx.Committed { // before the rejections and removals, which would release the keys
		l.keyOrders.applyCommitted(&fx.Committed[i])
	}
	for _, id := range fx.Unannotated {
		if q := l.queues[id]; q != nil {
			l.returns.warnOfDroppedAnnotations(q)
		}
	}
	for i := range fx.Staged {
		l.handovers.applyStaged(&fx.Staged[i])
	}
	for i := range fx.Committed {
		l.transactions.applyCommitted(&fx.Committed[i])
	}
	for _, h := range fx.HandedOver {
		l.compacted.applyHandedOver(h)
	}
	for _, r := range fx.Removed {
		l.exits.applyRemoved(r)
	}
	for i := range fx.Settled {
		r := &fx.Settled[i]
		l.applySettled(r.Queue, r.First, r.Last)
	}
	for _, c := range fx.Completed {
		l.keyOrders.applyCompleted(c)
		l.transactions.applyCompleted(c)
	}
	for i := range fx.Returned {
		l.returns.applyReturned(&fx.Returned[i])
	}
	for i := range fx.Restored {
		l.retries.applyRestored(&fx.Restored[i])
	}
	for i := range fx.Moving {
		l.moves.applyMoving(&fx.Moving[i])
	}
	for i := range fx.Relocations {
		l.relocator.applyStep(&fx.Relocations[i])
	}
	for i := range fx.Reserved {
		l.markDirtyByID(fx.Reserved[i].Queue)
	}
	for _, p := range fx.Purged {
		if a, ok := l.requests.take(p.Queue, purgeRequest, p.Token); ok {
			a.OK(peer.CallPurge, p.Count)
			l.markDirtyByID(p.Queue)
		}
	}
	for _, id := range fx.Closed {
		l.closings.applyClosed(id)
	}
	for _, id := range fx.KeptChanged {
		l.recalls.advance(id)
		l.closings.continueTrashed(id)
	}
	for _, id := range fx.Deleted {
		l.forgetQueue(id)
		delete(l.closings.finalLetters, id)
	}
	l.deletions.removeLeftoversOfEntry(fx)
}

func (l *leader) applyEnqueued(m *queue.Enqueued, commit commitTimes) {
	if m.Queue.IsTransactionQueue() {
		return
	}
	q := l.findQueue(m.Queue)
	if q != nil && q.rec.Role == meta.RoleCompacted { // a write is not a client's message
		l.markDirty(q)
		return
	}
	if q != nil && m.ExpiryMs != 0 && !m.Buried && q.addIfScheduled(m.Seq, m.ExpiryMs) && q.rec.Role == meta.ClientQueue {
		l.markDirty(q)
		return // it counts when it is due
	}
	l.stats.Enqueued++
	if c, ok := mq.ParseContent(m.Content); ok && format.IsAMQP10(c) {
		l.stats.EnqueuedAMQP10++
	}
	if q == nil {
		return // if the queue appears later, its messages are examined then
	}
	q.stats.Publish++
	q.length.arrivals++
	expiryMs := m.ExpiryMs
	if expiryMs != 0 {
		q.expiry.mayExpire = true
		expiryMs = l.expiries.startTTL(q, m, commit)
	}
	l.expiries.noteArrival(q, m.Seq, expiryMs)
	if m.Flags&queue.Undone != 0 {
		q.undone.note()
	}
	if q.ranking.Ranks() > 1 {
		q.dispatcher.Enqueued(m.Seq, q.rankOf(m.Flags, m.Priority))
		l.deliveries.noteRankedArrival(q)
	}
	if m.Buried {
		l.exits.withdrawRefused(q, m.Seq)
	}
	l.markDirty(q)
}

// Step 3: dispatch.

// dispatch makes all possible deliveries from the dirty queues.
func (l *leader) dispatch() {
	if l.readmitsBatches {
		l.readmitsBatches = false
		l.batches.admitDeferred()
	}
	if !l.opened || len(l.dirtyQueues) == 0 {
		return
	}
	if !l.log.Lease() {
		// Another node may be the leader. Delivering would break the order that single active consumers rely
		// on.
		l.dispatchLater()
		return
	}
	var withWaiters []*leaderQueue
	for i := 0; i < len(l.dirtyQueues); i++ { // the list grows if a queue's rules are found to be stale
		q := l.dirtyQueues[i]
		q.dirty = false
		if l.queues[q.id] != q {
			continue // deleted since it was marked
		}
		l.statistics.markChanged(q) // again, in case the dispatch was delayed for a lease
		l.grants.announceActivity(q)
		l.dispatchQueue(q)
		l.grants.answer(q)
		l.demands.notify(q)
		l.lengths.lines.offerPlaces(q.id)
		if len(q.waiters) > 0 {
			withWaiters = append(withWaiters, q)
		}
	}
	clear(l.dirtyQueues)
	l.dirtyQueues = l.dirtyQueues[:0]
	l.deliveries.flushAll()
	l.expiries.arm()
	l.scheduleSlice()
	// Waiters come last, so that consumers get a message before a later request sees it.
	for _, q := range withWaiters {
		for w := l.waiters.takeReady(q); w != nil; w = l.waiters.takeReady(q) {
			w.proceed()
			l.dispatch()
		}
	}
}

// dispatchLater sets a timer, which ends with a dispatch like every other.
func (l *leader) dispatchLater() {
	if l.dispatchRetryPending {
		return
	}
	l.dispatchRetryPending = true
	l.after(leaseRetryDelay, func() { l.dispatchRetryPending = false })
}

// dispatchQueue makes the deliveries and removals of one queue.
func (l *leader) dispatchQueue(q *leaderQueue) {
	q.marks.isAwaited = false
	st := l.state.Queue(q.id)
	if st == nil {
		l.deliveries.respondToGets(q, nil)
		return
	}
	if q.rec.Role != meta.ClientQueue {
		l.internalQueues.dispatchQueue(q, st)
		return
	}
	if l.relocations.isInTransit(q.id) || l.isPurging(q) || q.closing != nil || q.epoch.blocksDeliveries() {
		if !l.relocations.isAway(q.id) {
			l.policies.commitExits(q) // relocation waits for the withdrawn messages
		}
		return // dispatched again when the relocation, the purge or the wait for a commit ends, or the closing fails
	}
	if !l.pauses.hasRequiredRecord(q, st) {
		l.policies.commitExits(q)
		return // dispatched again when the View has caught up
	}
	if q.schedule != nil {
		l.schedules.advance(q, st)
	}
	if q.awaitsSchedule() {
		l.policies.commitExits(q)
		return // dispatched again when the scan ends
	}
	if q.ranking != q.wantedRanking() {
		l.rerank(q, st)
	}
	if !l.highWaters.ensureOwnRanks(q, st) {
		l.policies.commitExits(q)
		return
	}

	// Determine which messages are ready, and how many may be delivered.
	if q.rules.KeepAcksMs > 0 {
		l.keeping.startKeepingAcks(q)
	}
	if q.timeout.shortest > 0 {
		q.dispatcher.SetTime(l.timeouts.clock())
	}
	if q.checksDeliveryLimit {
		l.returns.checkDeliveryLimit(q, st)
	}
	if q.retries != nil {
		l.expiries.watch(q, retryTime, l.retries.releaseDue(q, st))
	}
	now, limit := l.nowMs(), q.marks.limit(st)
	q.dispatcher.LimitRanks(limit)
	l.policies.commitExits(q)
	q.refill()
	l.heldLimits.update(q, st)
	l.expiries.restartClockForNewClients(q)
	holdersKnown := l.keyHolders.areKnown(q)
	if q.awaitsExamination() && holdersKnown {
		l.keyOrders.examineUndoneFirst(q)
	}
	if q.keys != nil && !q.awaitsExamination() {
		l.keyOrders.examine(q, st)
	}

	// Deliver.
	exhausted := false
	switch {
	case l.policies.awaitsRules(q), q.awaitsExamination():
	case l.deliveries.consumersGoFirst(q):
		exhausted = l.deliveries.deliverReady(q, st, now)
		l.deliveries.respondToGets(q, st)
	default:
		l.deliveries.respondToGets(q, st)
		exhausted = l.deliveries.deliverReady(q, st, now)
	}
	if exhausted { // only now, because gets and all passes share the queue's turns
		q.turns.endTurns()
	}

	// Withdraw what no client has taken and may not stay.
	l.expiries.updateClock(q, st, now)
	if holdersKnown && !q.awaitsReturn(st) {
		l.removeHeads(q, st, now)
		q.length.arrivals = 0
	}

	// Account for memory, propose the decisions, and set the timers.
	q.dispatcher.Trim(st)
	l.heldLimits.chargeDelivered(q)
	if q.keys != nil {
		l.keyOrders.charge(q, q.dispatcher.KeyIndex().Bytes())
	}
	q.dispatcher.UpdateUtilisation(now, q.count(st))
	l.highWaters.adjust(q, st, limit, now)
	l.policies.commitExits(q)
	if q.keeping.watchesPolicy() && l.lengths.complies(q, st) {
		q.keeping.endPolicyWatch()
	}
	if q.timeout.shortest > 0 {
		l.timeouts.armIfUnacked(q)
	}
	if q.bucket != nil {
		l.rates.shedGets(q)
		l.rates.awaitToken(q)
	}
}

// removeHeads withdraws the messages that have expired or exceed the length limit, and watches the others.
// It runs after the deliveries.
func (l *leader) removeHeads(q *leaderQueue, st *queue.Queue, nowMs int64) {
	excess := l.lengths.excessOf(q, st)
	if !q.expiry.mayExpire && !excess.isPositive() {
		return
	}
	// A consumer that still has credit waits for the commit of the high-water mark or for its node's
	// window, and will take the ready messages. One that a pause or the rate holds back is like one without credit.
	deliverable := q.allowance() > 0 && (q.dispatcher.CanDeliver() || q.dispatcher.ThrottledCanTakeAll(q.count(st))) && !l.keyOrders.isBlocked(q, st)
	if !deliverable {
		q.expiry.passedSeq = st.Last()
	}
	soonestMs := l.expiries.expireHeads(q, st, nowMs, deliverable, &excess)
	earlyMs := l.expiries.expireEarly(q, st, nowMs, deliverable, &excess)
	for excess.isPositive() && !deliverable && l.lengths.dropHead(q, st, &excess) {
		soonestMs = l.expiries.expireHeads(q, st, nowMs, deliverable, &excess)
	}
	if q.expiry.clock.isStopped() {
		soonestMs, earlyMs = 0, 0
	}
	l.expiries.watch(q, headTime, soonestMs)
	l.expiries.watch(q, earlyTime, earlyMs)
}

// Step 4: settle.

// beginSettlement finds the queue of a settlement, and calls settlements.begin.
func (in *batchReceiver) beginSettlement(from mq.NodeID, op queue.Op, incarnation mq.IncarnationID) {
	q := in.l.queues[op.Queue]
	if q == nil {
		view := in.host.View()
		rec := in.residentQueue(view, op.Queue)
		if rec == nil && in.arrivedAfterView(view, op.Queue) {
			in.l.settlements.keepSettlement(from, op, incarnation)
			return
		}
		if rec == nil {
			in.l.lag.noteAhead(view, from, op.Queue)
			return
		}
		q = in.l.ensureQueue(rec)
	}
	in.l.settlements.begin(q, from, &op, incarnation)
}

// applySettled handles the committed removal of messages, whatever its reason.
func (l *leader) applySettled(id mq.QueueID, first, last mq.Seq) {
	l.sender.ApplySettled(id, first, last)
	if id != id.Source() { // a hidden queue
		return
	}
	q := l.queues[id]
	if q == nil || q.rec.Role != meta.RoleCompacted {
		l.stats.Settled += uint64(last-first) + 1
	}
	if q != nil {
		q.dispatcher.Settled(first, last)
		q.forgetReturns(first, last)
		if q.schedule != nil {
			l.scheduleRequests.applySettled(q, first, last)
		}
		l.markDirty(q)
	}
	l.moves.applySettled(id, first, last)
}

package shard

import (
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/shard/handover"
	"warren/broker/shard/proposer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
)

// leader makes the decisions for a group's queues during one term. It holds the queues and routes events to
// its features. Its state is not replicated, and ends with the term.
//
// Methods of the leader and of its features require core.mu, unless their comment states otherwise.
type leader struct {
	*core
	term                 uint64
	termStart            time.Time
	termEnded            bool
	passive              bool // see passive.go
	opened               bool // the nodes have resumed, so dispatch has begun
	recordsRemovals      bool // see ensureRecording
	queues               map[mq.QueueID]*leaderQueue
	dirtyQueues          []*leaderQueue // queues that need a dispatch
	dispatchRetryPending bool           // a timer will repeat the dispatch
	reportWaitEnded      bool           // a moved queue has stopped waiting for reports, so dispatch admits its batches
	requests             requestTable
	lastToken            uint64 // the last token issued; a token identifies a purge or a viewRequest
	proposer             *proposer.Proposer
	sender               *handover.Sender

	features       []feature // all of the following
	batches        *batchReceiver
	resumes        *resumes
	lag            *metadataLag
	consumers      *consumers
	grants         *grants
	epochs         *epochs
	deliveries     *deliveries
	pauses         *pauses
	rates          *rates
	keyOrders      *keyOrders
	keyHolders     *keyHolders
	lines          *lines
	heldLimits     *heldLimits
	timeouts       *timeouts
	returns        *returns
	retries        *retries
	exits          *exits
	expiries       *expiries
	lengths        *lengthLimits
	policies       *policies
	handovers      *handovers
	dependencies   *dependencies
	transactions   *transactions
	backupHolds    *backupHolds
	applyPauses    *applyPauses
	moves          *moves
	internalQueues *internalQueues
	compacted      *compactedQueues
	deletions      *deletions
	closings       *closings
	queueTTL       *queueTTL
	relocations    *relocations
	arrivals       *arrivals
	undelivered    *undeliveredLists
	waiters        *waiters
	demands        *demands
	statistics     *statistics
	stalls         *stalls
}

// feature is one part of a leader, which owns its state and its clean-up. It embeds featureBase.
type feature interface {
	bind(l *leader)
	// stop releases timers, goroutines and waiting callers at the end of the term.
	stop()
	// forget drops the state of a queue that is deleted or has left the group.
	forget(q *leaderQueue)
}

// featureBase connects a feature to its leader. Its stop and forget do nothing, which suffices for features
// that need no clean-up.
type featureBase struct {
	*core
	l *leader
}

func (b *featureBase) bind(l *leader)    { b.core, b.l = l.core, l }
func (*featureBase) stop()               {}
func (*featureBase) forget(*leaderQueue) {}

func addFeature[F feature](l *leader, f F) F {
	f.bind(l)
	l.features = append(l.features, f)
	return f
}

func newLeader(c *core, term uint64) *leader {
	l := &leader{core: c, term: term, termStart: time.Now(), queues: map[mq.QueueID]*leaderQueue{}, requests: requestTable{}}
	l.batches = addFeature(l, newBatchReceiver())
	l.resumes = addFeature(l, newResumes())
	l.lag = addFeature(l, &metadataLag{aheadNodes: map[mq.NodeID]*aheadNode{}})
	l.consumers = addFeature(l, &consumers{})
	l.grants = addFeature(l, &grants{})
	l.epochs = addFeature(l, &epochs{})
	l.deliveries = addFeature(l, &deliveries{outputs: map[mq.NodeID]*output{}})
	l.pauses = addFeature(l, &pauses{})
	l.rates = addFeature(l, &rates{})
	l.keyOrders = addFeature(l, &keyOrders{queues: map[mq.QueueID]*leaderQueue{}})
	l.keyHolders = addFeature(l, &keyHolders{})
	l.lines = addFeature(l, &lines{byQueue: map[mq.QueueID][]*lineEntry{}})
	l.heldLimits = addFeature(l, &heldLimits{})
	l.timeouts = addFeature(l, &timeouts{})
	l.returns = addFeature(l, &returns{})
	l.retries = addFeature(l, &retries{})
	l.exits = addFeature(l, &exits{})
	l.expiries = addFeature(l, &expiries{})
	l.lengths = addFeature(l, &lengthLimits{admissions: map[queue.Origin]admission{}})
	l.policies = addFeature(l, &policies{waitingQueues: map[*leaderQueue]bool{}})
	l.handovers = addFeature(l, &handovers{Locker: &c.mu, removals: map[mq.QueueID][]removal{}})
	l.dependencies = addFeature(l, newDependencies())
	l.transactions = addFeature(l, &transactions{arrivalRequests: map[queue.Completed][]peer.Request{}})
	l.backupHolds = addFeature(l, &backupHolds{byNumber: map[uint64]*backupHold{}})
	l.applyPauses = addFeature(l, &applyPauses{})
	l.moves = addFeature(l, &moves{activeJobs: map[uint64]*moveJob{}, jobByMessage: map[messageKey]*moveJob{}, cancelOutcomes: map[messageKey]byte{}})
	l.internalQueues = addFeature(l, &internalQueues{})
	l.compacted = addFeature(l, &compactedQueues{})
	l.deletions = addFeature(l, &deletions{})
	l.closings = addFeature(l, &closings{metadataWaiters: map[mq.QueueID][]deletionCallback{}, finalLetters: map[mq.QueueID]*finalLetters{}})
	l.queueTTL = addFeature(l, &queueTTL{})
	l.relocations = addFeature(l, &relocations{departures: map[mq.QueueID]*departure{}, blockedQueues: map[mq.QueueID]bool{}})
	l.arrivals = addFeature(l, newArrivals())
	l.undelivered = addFeature(l, &undeliveredLists{pending: map[mq.QueueID]undeliveredList{}})
	l.waiters = addFeature(l, &waiters{})
	l.demands = addFeature(l, &demands{})
	l.stalls = addFeature(l, &stalls{holding: map[mq.QueueID]bool{}, refusals: map[mq.QueueID]refusalRun{}})
	l.statistics = addFeature(l, &statistics{lastSamples: map[mq.QueueID]queueSample{}, vhostDepths: map[string]Depth{}})
	_, local := c.group.Local()
	l.proposer = proposer.New(proposer.Options{
		Mu: &c.mu, Log: c.log, Local: local, Term: term, NowMs: c.nowMs, Buffers: c.buffers, Limits: c.limits, Logger: c.slog, Resend: l.batches.requestResend,
		Scarcity: c.cpuScarcity, Stamp: c.drawStamp(), Prefix: l.dependencies.appendUnrecorded,
	})
	return l
}

// leaderQueue is a leader's state of one queue. Each field after dirty belongs to the feature named in its
// comment.
type leaderQueue struct {
	id             mq.QueueID
	rec            *meta.Queue
	rules          arguments.Rules
	dispatcher     *dispatch.Queue
	stats          mq.MessageStats // counted while this node has led the queue
	lastPurgeToken uint64
	dirty          bool

	blocked          bool              // batchReceiver: batches for the queue are deferred
	refusedConsumers []refusedConsumer // consumers
	epoch            queueEpoch        // epochs
	highWater        highWaterProposal // deliveries
	turns            windowTurns       // deliveries
	pause            queuePause        // pauses
	bucket           *tokenBucket      // rates; nil without a rate limit
	keys             *queueKeys        // keyOrders; nil unless the queue is ordered by key
	held             queueHeld         // heldLimits
	timeout          queueTimeout      // timeouts
	pendingReturns   pendingReturns    // returns
	deliveryCounts   deliveryCounts    // returns
	retries          *delayedRetries   // retries; nil until a message is delayed
	exits            queueExits        // exits
	expiry           queueExpiry       // expiries
	length           queueLength       // lengthLimits
	delays           *delaySchedule    // internalQueues; nil until the first dispatch
	deletion         queueDeletion     // deletions
	idleTimer        idleTimer         // queueTTL
	reportedNodes    []mq.NodeID       // arrivals: nodes that have reported their consumers since the queue moved here
	remoteUse        remoteUse         // relocations
	waiters          []*waiter         // waiters, in the order of arrival
	watches          []*demandWatch    // demands
	sampling         queueSampling     // statistics
}

// Lead makes this node the group's leader in term. Every entry of earlier terms has been applied.
func (s *Replica) Lead(term uint64) {
	<-s.ready
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stepDownLocked()
	s.heldTerm = term
	s.leadIfCheckedLocked()
}

func (s *Replica) leadLocked(term uint64) {
	s.stepDownLocked()
	l := newLeader(&s.core, term)
	l.passive = s.mustBePassiveLocked()
	l.opened = l.passive // it awaits no reports
	l.undelivered.isFirstOfTerm = term > s.lastLedTerm
	l.undelivered.applyResignation(s.lastResignation)
	s.lastResignation = resignation{}
	s.leader, s.lastLedTerm = l, term
	l.relocations.start()
	l.statistics.start()
	go l.proposer.Run() // returns at Stop; the log limits how long a Propose in progress can take
	l.handovers.start()
	if !l.passive {
		l.closings.continueAll()
	}
	l.resumes.start()
	s.slog.Debug("serving as leader", "term", term, "entries", s.applied)
}

// Follow ends this node's leadership.
func (s *Replica) Follow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, local := s.group.Local(); s.leader != nil && !local {
		peer.Resign(s.lane, s.group, s.leader.undelivered.encodeResignation())
	}
	s.stepDownLocked()
}

func (s *Replica) stepDownLocked() {
	s.heldTerm = 0
	l := s.leader
	if l == nil {
		return
	}
	s.leader, l.termEnded = nil, true
	l.requests.failAll()
	l.proposer.Stop()
	for _, f := range l.features {
		f.stop()
	}
	s.slog.Debug("stopped serving as leader", "term", l.term)
}

// ifLeading calls f under the lock, unless the term has ended. Timers and goroutines re-enter the
// leader through it.
func (l *leader) ifLeading(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.termEnded {
		f()
	}
}

// after calls f under the lock after a delay, unless the term has ended.
func (l *leader) after(delay time.Duration, f func()) *time.Timer {
	return time.AfterFunc(delay, func() { l.ifLeading(f) })
}

// stillServes reports whether q is still valid: the term has not ended, and the queue is not forgotten.
func (l *leader) stillServes(q *leaderQueue) bool { return !l.termEnded && l.queues[q.id] == q }

func (l *leader) eachQueue(f func(*leaderQueue)) {
	for _, q := range l.queues {
		f(q)
	}
}

// PeerUp announces this leader to a node that has become reachable.
func (s *Replica) PeerUp(id mq.NodeID) { s.withLeader(func(l *leader) { l.resumes.connect(id) }) }

// PeerDown handles the loss of the connection to a node. The node's consumers get no deliveries until
// it has resumed, and keep their unacknowledged messages until its incarnation ends.
func (s *Replica) PeerDown(id mq.NodeID) {
	s.withLeader(func(l *leader) {
		l.resumes.disconnect(id)
		l.arrivals.watchDisconnected(id)
		l.lag.forgetNode(id)
		l.batches.forgetNode(id)
		l.deliveries.forgetNode(id)
		l.resumes.stopAwaitingLostNodes()
	})
}

func (l *leader) markDirtyByID(id mq.QueueID) {
	if q := l.queues[id]; q != nil {
		l.markDirty(q)
	}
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

func (l *leader) markDirty(q *leaderQueue) {
	l.statistics.markChanged(q)
	if !q.dirty {
		q.dirty = true
		l.dirtyQueues = append(l.dirtyQueues, q)
	}
}

func (l *leader) ensureQueue(rec *meta.Queue) *leaderQueue {
	if q := l.queues[rec.ID]; q != nil {
		return q
	}
	q := &leaderQueue{id: rec.ID, rec: rec, rules: arguments.RulesOf(rec)}
	q.dispatcher = l.deliveries.newDispatcher(q)
	q.dispatcher.Tune(&l.limits)
	l.lengths.trackSizes(q)
	l.rates.applyRules(q)
	st := l.state.Queue(rec.ID)
	if st != nil {
		q.expiry.mayExpire = st.Count() > 0 // assumed until the messages have been examined
		q.epoch.number = st.Epoch()
		l.deliveries.rankAll(q, st)
		// Messages that an earlier leader may have delivered are flagged as redelivered. The high-water mark
		// can be beyond the last message, but that leader cannot have delivered messages that did not exist
		// yet.
		q.dispatcher.InheritHighWater(min(st.HighWater(), st.Last()))
		q.highWater.proposedSeq = st.HighWater()
		l.undelivered.inherit(q)
		l.keyHolders.inherit(q, st)
	}
	l.queues[rec.ID] = q
	if st != nil && st.HasHandovers() {
		l.handovers.withdrawInherited(q, st)
	}
	if l.arrivals.arrivedAt(q) != 0 {
		l.arrivals.awaitReports(q)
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
	l.queueTTL.startTimer(q)
	return q
}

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
		l.sender.ApplySettled(r.Queue, r.First, r.Last)
		if r.Queue.IsTransactionQueue() {
			continue
		}
		q := l.queues[r.Queue]
		if q == nil || q.rec.Role != meta.RoleCompacted {
			l.stats.Settled += uint64(r.Last-r.First) + 1
		}
		if q != nil {
			q.dispatcher.Settled(r.First, r.Last)
			q.forgetReturns(r.First, r.Last)
			l.internalQueues.applySettled(q, r.First, r.Last)
			l.markDirty(q)
		}
		l.moves.applySettled(r.Queue, r.First, r.Last)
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
		l.relocations.applyStep(&fx.Relocations[i])
	}
	for i := range fx.Reserved {
		l.markDirtyByID(fx.Reserved[i].Queue)
	}
	for _, p := range fx.Purged {
		if a, ok := l.requests.take(p.Queue, purgeRequest, p.Token); ok {
			a.OK(fields.AppendUint(nil, p.Count))
			l.markDirtyByID(p.Queue)
		}
	}
	for _, id := range fx.Closed {
		l.closings.applyClosed(id)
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
	l.stats.Enqueued++
	if c, ok := mq.ParseContent(m.Content); ok && format.IsAMQP10(c) {
		l.stats.EnqueuedAMQP10++
	}
	if q == nil {
		return // if the queue appears later, its messages are examined then
	}
	q.stats.Publish++
	q.length.arrivals++
	if m.ExpiryMs != 0 {
		q.expiry.mayExpire = true
		l.expiries.startTTL(q, m, commit)
	}
	if q.rules.Priorities.Max > 0 {
		q.dispatcher.Enqueued(m.Seq, q.rankOf(m.Flags, m.Priority))
		l.deliveries.noteRankedArrival(q)
	}
	if q.delays != nil {
		q.delays.add(delayedMessage{m.ExpiryMs, m.Seq})
	}
	if m.Buried {
		l.exits.withdrawRefused(q, m.Seq)
	}
	l.markDirty(q)
}

// forgetQueue drops the leader's state of a queue that is deleted or has left the group.
func (l *leader) forgetQueue(id mq.QueueID) {
	delete(l.undelivered.pending, id)
	delete(l.queueTTL.dormant, id)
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
	l.queueTTL.startAll()
	for _, id := range l.state.Queues() {
		if rec := l.residentQueue(view, id); rec != nil { // otherwise it is deleted, or QueuesCreated follows
			l.activateQueue(rec)
		}
	}
}

// activateQueue marks a queue for dispatch if it has an expiring head, a limit, delivery counts or handovers.
func (l *leader) activateQueue(rec *meta.Queue) {
	st := l.state.Queue(rec.ID)
	if st == nil || l.queues[rec.ID] != nil {
		return
	}
	if st.Epoch() != 0 && st.HighWater() > st.Last() { // see epochs.unreserve
		l.markDirty(l.ensureQueue(rec))
		return
	}
	seq, ok := st.Next(1)
	if !ok {
		return
	}
	expiryMs, expiryKnown := l.bodies.Expiry(uint64(rec.ID), uint64(seq))
	// A priority queue has one head per priority, not only the lowest seq.
	hasSeveralHeads := l.prioritizedQueues[rec.ID] && arguments.RulesOf(rec).Priorities.Max > 0
	if !expiryKnown || expiryMs != 0 || arguments.RulesOf(rec).DropsHead() || hasSeveralHeads || rec.Role != meta.ClientQueue || st.HasNotes() || st.HasHandovers() || l.state.HasMoves(rec.ID) {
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
		l.dispatch()
	})
}

package shard

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/shard/handover"
	"warren/broker/shard/proposer"
	"warren/fsm/queue"
	"warren/mq"
)

// leader makes the decisions for a group's queues during one term. It holds the queues and routes events to
// its features. Its state is not replicated, and ends with the term.
//
// The features are listed from the lowest to the highest. Each may use the fields that precede it, and no later
// one, not even through a method of leader or leaderQueue. internal/tidy checks that. A step that needs a higher
// feature belongs to that feature, or to the leader.
//
// Methods of the leader and of its features require core.mu, unless their comment states otherwise.
type leader struct {
	*core
	term                 uint64
	termStart            time.Time
	termStartMs          int64 // termStart in the cluster's time
	termEnded            bool
	passive              bool // see passive.go
	opened               bool // the nodes have resumed, so dispatch has begun
	queues               map[mq.QueueID]*leaderQueue
	dirtyQueues          []*leaderQueue               // queues that need a dispatch
	dispatchRetryPending bool                         // a timer will repeat the dispatch
	readmitsBatches      bool                         // a reason to defer batches has ended, so the next dispatch admits them again
	deferredBatches      map[mq.NodeID][]blockedBatch // of each node, in arrival order
	handlers             peer.Handlers
	requests             requestTable
	lastToken            uint64 // the last token issued; a token identifies a purge or a viewRequest
	proposer             *proposer.Proposer
	sender               *handover.Sender

	features []feature // all of the following

	// Records of the group, its nodes and the places of its queues.
	stalls       *stalls
	statistics   *statistics
	dependencies *dependencies
	applyPauses  *applyPauses
	backupHolds  *backupHolds
	undelivered  *undeliveredLists
	arrivals     *arrivals
	relocations  *relocations
	homes        *homes
	lag          *metadataLag

	// Measures and limits of one queue. They remove no message.
	epochs     *epochs
	rates      *rates
	highWaters *highWaters
	sizes      *sizes
	heldLimits *heldLimits
	queueTTL   *queueTTL
	examiner   *examiner
	keyOrders  *keyOrders
	keyHolders *keyHolders
	retries    *retries
	keeping    *keeping

	// The ways in which a message leaves its queue, or returns to it.
	exits       *exits
	policies    *policies
	returns     *returns
	timeouts    *timeouts
	settlements *settlements
	expiries    *expiries
	schedules   *schedules
	moves       *moves
	recalls     *recalls

	// Admission. From here on, a feature may create a leaderQueue (ensureQueue).
	pauses       *pauses
	lengths      *lengthLimits
	batches      *batchReceiver
	transactions *transactions

	// Deliveries and requests.
	consumers        *consumers
	deliveries       *deliveries
	grants           *grants
	demands          *demands
	compacted        *compactedQueues
	internalQueues   *internalQueues
	scheduleRequests *scheduleRequests
	waiters          *waiters

	// Events that end consumers or queues. From here on, a feature may drop a leaderQueue (forgetQueue).
	closings      *closings
	deletions     *deletions
	trashRequests *trashRequests
	relocator     *relocator
	resumes       *resumes

	// The calls of the Sender.
	handovers *handovers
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
	l := &leader{core: c, term: term, termStart: time.Now(), termStartMs: c.latestMs(), queues: map[mq.QueueID]*leaderQueue{}, requests: requestTable{}}
	l.deferredBatches = map[mq.NodeID][]blockedBatch{}
	l.stalls = addFeature(l, &stalls{holding: map[mq.QueueID]bool{}, imbalances: map[mq.QueueID]imbalanceRun{}, withTimeouts: map[mq.QueueID]bool{}})
	l.statistics = addFeature(l, &statistics{lastSamples: map[mq.QueueID]queueSample{}, vhostDepths: map[string]Depth{}})
	l.dependencies = addFeature(l, newDependencies())
	l.applyPauses = addFeature(l, &applyPauses{})
	l.backupHolds = addFeature(l, &backupHolds{byNumber: map[uint64]*backupHold{}})
	l.undelivered = addFeature(l, &undeliveredLists{pending: map[mq.QueueID]peer.Undelivered{}})
	l.arrivals = addFeature(l, newArrivals())
	l.relocations = addFeature(l, &relocations{departures: map[mq.QueueID]*departure{}, blockedQueues: map[mq.QueueID]bool{}})
	l.homes = addFeature(l, newHomes())
	l.lag = addFeature(l, &metadataLag{aheadNodes: map[mq.NodeID]*aheadNode{}})
	l.epochs = addFeature(l, &epochs{})
	l.rates = addFeature(l, &rates{})
	l.highWaters = addFeature(l, &highWaters{})
	l.sizes = addFeature(l, &sizes{})
	l.heldLimits = addFeature(l, &heldLimits{})
	l.queueTTL = addFeature(l, &queueTTL{})
	l.examiner = addFeature(l, &examiner{})
	l.keyOrders = addFeature(l, &keyOrders{queues: map[mq.QueueID]*leaderQueue{}})
	l.keyHolders = addFeature(l, &keyHolders{})
	l.retries = addFeature(l, &retries{})
	l.keeping = addFeature(l, &keeping{})
	l.exits = addFeature(l, &exits{})
	l.policies = addFeature(l, &policies{waitingQueues: map[*leaderQueue]bool{}})
	l.returns = addFeature(l, &returns{})
	l.timeouts = addFeature(l, &timeouts{})
	l.settlements = addFeature(l, &settlements{earlySettlements: map[mq.QueueID][]earlySettlement{}})
	l.expiries = addFeature(l, &expiries{})
	l.schedules = addFeature(l, &schedules{})
	l.moves = addFeature(l, &moves{activeJobs: map[uint64]*moveJob{}, jobByMessage: map[messageKey]*moveJob{}, cancelOutcomes: map[messageKey]byte{}})
	l.recalls = addFeature(l, &recalls{byQueue: map[mq.QueueID]*recallProgress{}})
	l.pauses = addFeature(l, &pauses{})
	l.lengths = addFeature(l, &lengthLimits{admissions: map[queue.Origin]admission{}})
	l.lengths.lines = addFeature(l, &lines{byQueue: map[mq.QueueID]*line{}})
	l.batches = addFeature(l, newBatchReceiver())
	l.transactions = addFeature(l, &transactions{arrivalRequests: map[queue.Completed][]peer.Request{}})
	l.consumers = addFeature(l, &consumers{})
	l.deliveries = addFeature(l, &deliveries{outputs: map[mq.NodeID]*output{}})
	l.grants = addFeature(l, &grants{})
	l.demands = addFeature(l, &demands{})
	l.compacted = addFeature(l, &compactedQueues{})
	l.internalQueues = addFeature(l, &internalQueues{})
	l.scheduleRequests = addFeature(l, &scheduleRequests{})
	l.waiters = addFeature(l, &waiters{})
	l.closings = addFeature(l, &closings{metadataWaiters: map[mq.QueueID][]deletionCallback{}, finalLetters: map[mq.QueueID]*finalLetters{}, trashed: newTrashedQueues()})
	l.deletions = addFeature(l, &deletions{})
	l.trashRequests = addFeature(l, &trashRequests{erasing: map[erasure]bool{}})
	l.relocator = addFeature(l, &relocator{})
	l.resumes = addFeature(l, &resumes{awaitedNodes: map[mq.NodeID]bool{}})
	l.handovers = addFeature(l, &handovers{Locker: &c.mu, removals: map[mq.QueueID][]removal{}})
	_, local := c.group.Local()
	l.proposer = proposer.New(proposer.Options{
		Mu: &c.mu, Log: c.log, Local: local, Term: term, NowMs: c.latestMs, Buffers: c.buffers, Limits: c.limits, Logger: c.slog, Resend: l.batches.requestResend,
		Scarcity: c.cpuScarcity, Stamp: c.drawStamp(), Prefix: l.dependencies.appendUnrecorded,
	})
	l.addHandlers()
	return l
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
	s.lastResignation = peer.Resignation{}
	s.leader, s.lastLedTerm = l, term
	l.relocations.start()
	l.statistics.start()
	l.highWaters.start()
	go l.proposer.Run() // returns at Stop; the log limits how long a Propose in progress can take
	l.handovers.start()
	if !l.passive {
		l.recalls.continueAll()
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
		peer.Resign(s.lane, s.group, s.leader.undelivered.resignation())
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
	for _, f := range slices.Backward(l.features) {
		f.stop()
	}
	s.slog.Debug("stopped serving as leader", "term", l.term)
}

// reenter handles an event for which a feature has waited, unless the term has ended. It calls f, and then does the
// work that f has left to higher features. The caller holds the lock, and is not within another event.
func (l *leader) reenter(f func()) {
	if l.termEnded {
		return
	}
	f()
	l.deletions.expireQueues()
	l.dispatch()
}

// ifLeading takes the lock and calls reenter. Timers and goroutines use it.
func (l *leader) ifLeading(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reenter(f)
}

// afterApplied re-enters the leader with f once all earlier proposals are applied.
func (l *leader) afterApplied(f func()) { l.proposer.AfterApplied(func() { l.reenter(f) }) }

// after re-enters the leader with f after a delay.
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
func (s *Replica) PeerUp(id mq.NodeID) { s.withLeader(func(l *leader) { l.homes.connect(id) }) }

// PeerDown handles the loss of the connection to a node. The node's consumers get no deliveries until
// it has resumed, and keep their unacknowledged messages until its incarnation ends.
func (s *Replica) PeerDown(id mq.NodeID) {
	s.withLeader(func(l *leader) {
		l.homes.disconnect(id)
		l.resumes.watchDisconnected(id)
		l.lag.forgetNode(id)
		l.batches.forgetNode(id)
		l.deliveries.forgetNode(id)
		l.resumes.stopAwaitingLostNodes()
		l.dispatch()
	})
}

func (l *leader) markDirtyByID(id mq.QueueID) {
	if q := l.queues[id]; q != nil {
		l.markDirty(q)
	}
}

func (l *leader) markDirty(q *leaderQueue) {
	l.statistics.markChanged(q)
	if !q.dirty {
		q.dirty = true
		l.dirtyQueues = append(l.dirtyQueues, q)
	}
}

package shard

import (
	"context"

	"warren/broker/dispatch"
	"warren/broker/shard/proposer"
	"warren/fsm/queue"
	"warren/internal/tick"
	"warren/internal/tuning"
	"warren/mq"
)

// Deliveries are not replicated. Instead, a leader commits high-water marks, and delivers nothing above them. The next
// leader flags the messages up to the marks as redelivered. The part of the marks that is not delivered yet is the
// reserve. It saves deliveries the wait for a commit, but a crash flags it needlessly. So it holds only what the
// clients can take now, and what they have lately taken in the time of a few commits. The rest is given back.
//
// Lowering the marks is safe for three reasons:
//   - The new marks cover each live message that this or an earlier leader may have delivered.
//   - The leader keeps to them from their proposal on, because it cannot tell when a proposal takes effect.
//   - The operation is void in a later term, whose leader may have delivered more.

const (
	// The reserve lasts for reserveBaseMs plus reserveCommits commits. If it did not outlast a commit, consumers would
	// get one reserve for each commit, and publishers would outrun them.
	reserveBaseMs  = 20
	reserveCommits = 4
	// reserveSlack is the inverse of the share of a reserve that is used before it is refilled.
	reserveSlack = 4
	// busyTurnover is the expected count from which the refill for a backlog is worth a log entry of its own.
	busyTurnover = 16
	// localReserve is added in a group whose log is in memory. It has no next leader, so the reserve costs nothing.
	localReserve = 1024
)

// highWaters raises and lowers the delivered high-water marks.
type highWaters struct {
	featureBase
	// lastAtStart has the last seq, when the term began, of the queues that had a higher mark and have no leaderQueue yet.
	lastAtStart map[mq.QueueID]mq.Seq
	watched     []*leaderQueue // their reserves may become too large; a timer is set unless it is empty
	restores    int            // uncommitted batches that may raise marks
	stopping    bool           // the node is about to stop, so no more deliveries are expected
}

// queueMarks is a leader's state of one queue's marks.
type queueMarks struct {
	proposed queue.Marks  // the marks once all proposals are applied
	lowering *queue.Marks // the marks of an uncommitted lowering, or nil
	lastsTo  uint64       // the value of dispatch.Queue.Deliveries at which the proposed reserve is used up
	turnover turnover
	leveling leveling

	isIdle       bool // the latest raise may still be waiting to share a log entry
	isAwaited    bool // a client waits for the commit of a raise
	needsCheck   bool // the proposed marks may not cover the messages that were delivered
	isWatched    bool
	hadConsumers bool
	wasInUse     bool // it had consumers or a demand at the last dispatch
}

// start records which messages existed when the term began.
func (hw *highWaters) start() {
	hw.lastAtStart = map[mq.QueueID]mq.Seq{}
	for _, id := range hw.state.Queues() {
		st := hw.state.Queue(id)
		if st.HighWater() > st.Last() {
			hw.lastAtStart[id] = st.Last()
		}
	}
}

// inherit tells a new dispatcher which messages an earlier leader may have delivered. The marks can be beyond the last
// message, but that leader cannot have delivered messages that did not exist yet.
func (hw *highWaters) inherit(q *leaderQueue, st *queue.Queue) {
	last, found := hw.lastAtStart[q.id]
	if !found {
		last = st.Last()
	}
	hw.forgetStart(q.id)

	inherited := st.Marks()
	if q.areForeign(inherited) {
		inherited, q.marks.leveling = queue.SameMark(inherited.Highest()), levelingWanted
	}
	q.dispatcher.InheritMarks(inherited.Min(queue.SameMark(last)))
	q.marks.proposed, q.marks.wasInUse = st.Marks(), true
}

// forgetStart must be called when a queue gets messages that may have been delivered elsewhere.
func (hw *highWaters) forgetStart(id mq.QueueID) { delete(hw.lastAtStart, id) }

// protectRestore follows the proposal of a batch that restores delivered messages. Their enqueue raises the marks, and a
// lowering that did not know of them would undo that.
func (hw *highWaters) protectRestore() {
	hw.restores++
	hw.l.proposer.AfterApplied(func() { hw.restores-- })
}

// limit returns the marks up to which a queue may deliver.
func (m *queueMarks) limit(st *queue.Queue) queue.Marks {
	if m.lowering != nil {
		return st.Marks().Min(*m.lowering)
	}
	return st.Marks()
}

// adjust follows the deliveries of a queue, and proposes the marks for the next ones.
func (hw *highWaters) adjust(q *leaderQueue, st *queue.Queue, limit queue.Marks, nowMs int64) {
	m := &q.marks
	if m.lowering == nil && limit.Exceeds(m.proposed) { // a restore or a cancelled move has raised them
		m.proposed = m.proposed.Max(limit)
	}

	hasConsumers := q.dispatcher.Consumers() > 0
	if m.hadConsumers && !hasConsumers {
		m.turnover.forget(q.dispatcher.Turnover())
	}
	m.hadConsumers = hasConsumers

	now, soon := hw.estimateDemand(q, nowMs)
	deliveries := hw.reserveFor(now + soon)
	var awaited mq.Seq
	coversAll := st.Last() <= limit.Highest() && !limit.DiffersByRank()
	if now > 0 && !coversAll {
		awaited, m.isAwaited = q.dispatcher.Awaited(st, limit)
	}

	runsLow := m.lastsTo < q.dispatcher.Deliveries()+uint64(deliveries-deliveries/reserveSlack) && deliveries > 0
	fallsShort := m.isAwaited && !q.dispatcher.Covers(m.proposed, awaited)
	if runsLow || fallsShort || m.needsCheck {
		isBusy := soon >= busyTurnover && st.Last() > limit.Highest()
		hw.raise(q, hw.wantedMarks(q, st, deliveries), deliveries, isBusy)
	}
	if m.isAwaited && m.isIdle {
		m.isIdle = false
		hw.l.proposer.ExpediteOwn()
	}

	isInUse := hasConsumers || deliveries > 0
	hasLeft := m.wasInUse && !isInUse
	m.wasInUse = isInUse
	hasReserve := m.proposed.DiffersByRank() || m.proposed.Highest() > q.dispatcher.HandedOut(m.proposed.Highest())
	if !hasReserve {
		return
	}

	// Without clients, a queue with an epoch must not wait for a review: the next leader would take the messages that
	// arrive meanwhile for delivered ones, and keep them beyond their expiry.
	if hasLeft {
		hw.lowerSurplus(q, st, 0)
	}
	hw.watch(q)
}

// estimateDemand returns how many messages a queue's clients can take now, and how many more they will take before
// further marks are committed.
func (hw *highWaters) estimateDemand(q *leaderQueue, nowMs int64) (now, soon int) {
	now = min(q.dispatcher.Demand()+len(hw.l.requests.list(q.id, getRequest)), q.allowance())

	windowMs := min(reserveBaseMs+reserveCommits*hw.l.proposer.CommitTime().Milliseconds(), turnoverPeriodMs)
	soon = q.marks.turnover.update(q.dispatcher.Turnover(), nowMs, windowMs)
	if hw.stopping {
		return now, 0
	}
	return now, soon
}

// reserveFor returns the number of deliveries to reserve for a demand.
func (hw *highWaters) reserveFor(demand int) int {
	if demand > 0 && hw.isLocal() {
		demand += localReserve
	}
	return min(demand, tuning.Lower(hw.limits.ReserveMessages, dispatch.ReserveMax))
}

func (hw *highWaters) isLocal() bool {
	_, local := hw.group.Local()
	return local
}

// wantedMarks returns the marks for a reserve of the given size.
func (hw *highWaters) wantedMarks(q *leaderQueue, st *queue.Queue, deliveries int) queue.Marks {
	marks := q.dispatcher.WantedMarks(st, st.Last(), deliveries)
	if !marks.DiffersByRank() {
		return marks
	}

	storesRanks := !hw.isLocal() && q.epoch.number == 0
	if storesRanks && !q.areForeign(marks) {
		return marks
	}
	return queue.SameMark(marks.Highest())
}

// raise proposes marks that allow the given number of deliveries. Unless the queue is busy, they wait for an entry that
// is written for another reason, or until a client needs them.
func (hw *highWaters) raise(q *leaderQueue, marks queue.Marks, deliveries int, isBusy bool) {
	m := &q.marks
	m.lastsTo, m.needsCheck = q.dispatcher.Deliveries()+uint64(deliveries), false
	if !marks.Exceeds(m.proposed) {
		return
	}

	m.proposed, m.isIdle = m.proposed.Max(marks), true
	hw.l.proposer.Add(proposer.Part{
		Ops:       queue.AppendReserveMarks(nil, q.id, marks),
		Own:       true,
		Idle:      true,
		Passenger: !isBusy,
	})
}

// reserveForFirstMessages proposes marks ahead of the first messages of queues that have consumers. Those messages
// would otherwise wait for a second commit.
func (hw *highWaters) reserveForFirstMessages(ids []mq.QueueID) {
	for _, id := range ids {
		q := hw.l.queues[id]
		if q == nil || q.marks.proposed.Highest() != 0 || q.dispatcher.Consumers() == 0 {
			continue
		}
		if hw.state.Queue(id) != nil || hw.l.relocations.isInTransit(id) || q.deleting {
			continue
		}

		deliveries := hw.reserveFor(min(q.dispatcher.Demand(), q.allowance()))
		hw.raise(q, queue.SameMark(mq.Seq(deliveries)), deliveries, false)
	}
}

// lowerSurplus gives back the reserve beyond the given number of deliveries, if that is much too large. It returns false
// if it must be called again later.
func (hw *highWaters) lowerSurplus(q *leaderQueue, st *queue.Queue, deliveries int) (done bool) {
	if hw.isLocal() {
		return true
	}
	m := &q.marks
	if m.lowering != nil || m.leveling != levelingDone || hw.restores > 0 {
		return false
	}
	if !m.proposed.Exceeds(hw.wantedMarks(q, st, 2*deliveries)) {
		return true
	}

	marks := hw.wantedMarks(q, st, deliveries)
	m.lowering, m.proposed = &marks, m.proposed.Min(marks)
	m.lastsTo = min(m.lastsTo, q.dispatcher.Deliveries()+uint64(deliveries))
	hw.l.proposer.Add(proposer.Part{
		Ops:     queue.AppendUnreserveMarks(nil, q.id, marks),
		Own:     true,
		Idle:    true,
		Applied: func() { hw.l.reenter(func() { hw.finishLowering(q) }) },
	})
	return true
}

func (hw *highWaters) finishLowering(q *leaderQueue) {
	q.marks.lowering, q.marks.needsCheck = nil, true
	if hw.l.stillServes(q) {
		hw.l.markDirty(q)
	}
}

// watch has the reserve of a queue reviewed at each tick, until its clients have stopped.
func (hw *highWaters) watch(q *leaderQueue) {
	if q.marks.isWatched || hw.isLocal() {
		return
	}

	q.marks.isWatched = true
	hw.watched = append(hw.watched, q)
	if len(hw.watched) == 1 {
		hw.l.after(tick.Until(tick.Base), hw.reviewWatched)
	}
}

func (hw *highWaters) reviewWatched() {
	queues := hw.watched
	hw.watched = nil
	for _, q := range queues {
		q.marks.isWatched = false
		if hw.l.stillServes(q) && !hw.review(q) {
			hw.watch(q)
		}
	}
}

// review gives back what a queue's clients no longer need. It returns false if they may need still less later.
func (hw *highWaters) review(q *leaderQueue) (done bool) {
	st := hw.state.Queue(q.id)
	if st == nil {
		return true
	}

	now, soon := hw.estimateDemand(q, hw.nowMs())
	return hw.lowerSurplus(q, st, hw.reserveFor(now+soon)) && soon == 0
}

// ReturnReserves prepares for a stop of the node, after which no successor may be told what was not delivered. From now
// on, the leader reserves only what its clients can take at once. It waits for the commit, or until ctx ends.
func (s *Replica) ReturnReserves(ctx context.Context) {
	var committed chan struct{}
	s.withActiveLeader(func(l *leader) {
		hw := l.highWaters
		hw.stopping = true

		isLowering := false
		for _, q := range l.queues {
			if q.marks.isWatched {
				hw.review(q)
			}
			isLowering = isLowering || q.marks.lowering != nil
		}

		if isLowering {
			committed = make(chan struct{})
			l.proposer.AfterApplied(func() { close(committed) })
		}
	})
	if committed == nil {
		return
	}

	select {
	case <-committed:
	case <-ctx.Done():
	}
}

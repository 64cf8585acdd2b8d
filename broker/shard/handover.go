package shard

import (
	"cmp"
	"slices"
	"sync"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/route/loss"
	"warren/broker/shard/handover"
	"warren/fsm/queue"
	"warren/mq"
)

// handovers connects the leader to its handover.Sender. It identifies messages only by queue id and seq, so
// the handovers of a deleted queue continue.
type handovers struct {
	featureBase
	sync.Locker
	removals map[mq.QueueID][]removal // removals to propose at the next Flush
	// dropTrashing is set while an operator drops waiting messages that go to the trash.
	dropTrashing *queue.Trashing
}

func (hs *handovers) stop() {
	hs.l.sender.Stop()
	hs.causes = nil
}

// start continues the handovers recorded in the log.
func (hs *handovers) start() {
	hs.l.sender = handover.New(handover.Options{
		Group: hs.group, Term: hs.l.term, State: hs.state, Bodies: hs.bodies, Log: hs.slog, Limits: hs.limits, Shard: hs,
		Transit: hs.transit, Node: newStoredForwarder(hs.l.dependencies),
	})
	if !hs.l.passive {
		hs.l.sender.Inherit()
	}
}

// Propose implements handover.Shard.
func (hs *handovers) Propose(ops []byte) { hs.l.proposer.Propose(ops) }

// AfterApplied implements handover.Shard.
func (hs *handovers) AfterApplied(f func()) { hs.l.proposer.AfterApplied(f) }

// Lease implements handover.Shard.
func (hs *handovers) Lease() bool { return hs.log.Lease() }

// Ended implements handover.Shard.
func (hs *handovers) Ended(x *handover.Transfer, outcome handover.Outcome) {
	why := mq.Moved
	var trashing *queue.Trashing
	switch {
	case x.IsRecall() && outcome != handover.Arrived:
		hs.l.recalls.noteUndelivered(x)
		return
	case x.IsRecall():
	case outcome == handover.Dropped:
		why = mq.Purged
		if rec := hs.host.View().QueueByID(x.Source); rec != nil && rec.IsKeptOnDeletion() {
			trashing = hs.dropTrashing
		}
		if x.Source.IsTransactionQueue() { // the state reports no removals from such a queue
			hs.stats.Removed[why]++
			hs.losses.AddStored(loss.Subject{VHost: x.VHost, Name: x.Queue, Reason: why.String()}, hs.bodies, x.Source, x.Seq, x.Seq)
		}
	case x.Why == address.Copied:
		hs.l.moves.finishCopy(x, outcome)
		return
	case x.Why == address.Moved && outcome != handover.Arrived:
		hs.l.moves.proposeCancel(x, outcome)
		return
	case x.Why == address.Moved, x.Why == address.Committed, x.Why == address.Published:
	case outcome != handover.Arrived:
		hs.stats.LettersDropped++
		why = mq.Undelivered
		if outcome == handover.Refused {
			why = mq.DestinationFull
		}
		trashing = hs.l.keeping.trashingOfUndelivered(x, outcome)
		if hs.host.View().IsDeleted(x.Source) { // reportUnconsumed will not find its name
			subject := loss.Subject{VHost: x.VHost, Name: x.Queue, Reason: why.String()}
			hs.losses.AddStored(subject.InCycle(x.Cycle), hs.bodies, x.Source, x.Seq, x.Seq)
		} else if x.Cycle != "" {
			hs.noteCause(messageKey{x.Source, x.Seq}, x.Cycle)
		}
	case x.IsDueInQueue():
	case x.Why == address.DelayOver:
		hs.stats.DeadLettered++
	default:
		hs.stats.DeadLettered++
		why = mq.DeadLettered
		if !hs.host.View().IsDeleted(x.Source) {
			hs.noteCause(messageKey{x.Source, x.Seq}, string(x.Why))
		}
	}
	hs.removals[x.Source] = addRemoval(hs.removals[x.Source], x.Seq, why, trashing)
}

// MoveWaits implements handover.Shard.
func (hs *handovers) MoveWaits(x *handover.Transfer) {
	hs.l.moves.finishMessage(messageKey{x.Source, x.Seq}, peer.MessageWaits)
}

// Blocked implements handover.Shard. The queue may have been throttled.
func (hs *handovers) Blocked(id mq.QueueID) { hs.l.markDirtyByID(id) }

// Drained implements handover.Shard.
func (hs *handovers) Drained(id mq.QueueID) {
	if hs.host.View().IsDeleted(id) {
		hs.l.closings.removeQueue(id)
	}
}

// Flush implements handover.Shard.
func (hs *handovers) Flush() {
	for id, all := range hs.removals {
		hs.l.exits.proposeRemovals(id, all)
	}
	clear(hs.removals)
	hs.l.recalls.abandonUndelivered()
	hs.l.dispatch()
}

func (hs *handovers) applyStaged(h *queue.Staged) {
	hs.l.sender.ApplyStaged(h)
	q := hs.l.queues[h.Queue]
	if q != nil && q.keys != nil {
		hs.l.keyOrders.applyStaged(q, h)
	}
	switch {
	case h.Stage == queue.Abandon:
		hs.l.moves.applyCancelled(h.Queue, h.Seq)
	case h.Stage == queue.Begin:
		hs.l.markDirtyByID(h.Queue) // it may have been throttled
	case h.Stage != queue.Rejected:
	case q != nil:
		hs.l.returns.applyRejected(q, h.Seq)
	default:
		if rec := hs.residentQueue(hs.host.View(), h.Queue); rec != nil { // otherwise QueuesCreated activates the queue later
			hs.l.markDirty(hs.l.ensureQueue(rec))
		}
	}
}

// withdrawInherited withdraws the messages whose handover or rejection began before this leader created the
// queue's state.
func (l *leader) withdrawInherited(q *leaderQueue, st *queue.Queue) {
	for seq, why := range l.sender.MessagesInHandover(q.id) {
		l.keeping.noteInheritedLetter(q, seq, why)
		if why == address.TimedOut {
			q.dispatcher.Expire(seq)
		} else {
			q.dispatcher.Withdraw(seq)
		}
	}
	var rejected []queue.Handover
	for h := range st.Handovers() {
		if h.Address == nil {
			rejected = append(rejected, h)
		}
	}
	slices.SortStableFunc(rejected, func(a, b queue.Handover) int { return cmp.Compare(a.Turn, b.Turn) })
	for _, h := range rejected {
		l.returns.applyRejected(q, h.Seq)
	}
}

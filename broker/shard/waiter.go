package shard

import (
	"slices"

	"warren/broker/peer"
	"warren/mq"
)

// waiters postpones requests and deletions until earlier work on their queue is finished.
type waiters struct{ featureBase }

func (ws *waiters) stop() { ws.l.eachQueue(ws.forget) }

// waiter is a request, or a deletion by the leader, that must not overtake work that a client regards as done
// but the leader has not finished. The first group of fields selects what it waits for, in order.
type waiter struct {
	awaitSettlements     bool   // the commit of the batches that have arrived, with their settlements
	awaitReturnsUpTo     uint64 // the commit of all return proposals up to this number
	awaitDispatch        bool   // the pending dispatch of the queue
	awaitMarks           bool   // the commit of the high-water marks for which a consumer waits
	awaitBody            mq.Seq // the read of this message from disk, while a consumer waits for it
	awaitExits           bool   // the decisions to drop or dead-letter the messages withdrawn so far
	ignoreConfirmTimeout bool   // keep waiting for those decisions even if the metadata confirmation times out
	awaitHandoverCommit  bool   // the commit of the handovers that those decisions begin
	awaitKeyHolders      bool   // the reports of all nodes whose clients may hold keys

	deliveriesDue  uint64 // see awaitRaise
	barrierPending bool
	reachedExits   bool // it has reached the awaitExits stage
	// confirmationNumber is the value of exits.confirmationsBegun when reachedExits was set.
	confirmationNumber uint64

	proceed func()
	cancel  func() // called instead when the queue or the leadership ends
}

// What the requests wait for. A message for which a consumer has credit is not ready, so all await the marks.
var (
	beforeCount   = waiter{awaitMarks: true, awaitExits: true}
	beforeMove    = waiter{awaitMarks: true, awaitExits: true, awaitKeyHolders: true}
	beforePurge   = waiter{awaitMarks: true, awaitExits: true, awaitKeyHolders: true, awaitDispatch: true}
	beforeBarrier = waiter{awaitMarks: true, awaitDispatch: true}
)

// after calls proceed once the work that awaits selects is finished on a request's queue. awaits may be nil.
func (ws *waiters) after(a peer.Request, awaits *waiter, proceed func()) {
	q := ws.l.queues[a.Queue]
	if q == nil || awaits == nil {
		proceed()
		return
	}

	w := *awaits
	if w.awaitExits {
		w.awaitReturnsUpTo = q.pendingReturns.lastProposal
		w.awaitDispatch = w.awaitDispatch && ws.l.isUpToDate() // otherwise the request is repeated anyway
	}
	w.awaitSettlements = w.awaitHandoverCommit && q.dispatcher.SettlingCount() > 0 // rejects may be among them
	if !ws.mustWait(q, &w) {
		proceed()
		return
	}

	w.proceed, w.cancel = proceed, a.TryAgain
	q.waiters = append(q.waiters, &w)
}

// beforeDeletion calls proceed once every rejected message of a queue has been dropped or dead-lettered, and
// every handover is in the log. If those decisions time out, it calls cancel instead, because clients may
// be waiting for the outcome of the deletion. Both functions run with mu held.
func (ws *waiters) beforeDeletion(q *leaderQueue, proceed, cancel func()) {
	w := &waiter{awaitSettlements: q.dispatcher.SettlingCount() > 0, awaitReturnsUpTo: q.pendingReturns.lastProposal, awaitExits: true, awaitHandoverCommit: true, cancel: cancel}
	w.proceed = func() {
		if w.hasUndecidedExits(q) {
			cancel()
		} else {
			proceed()
		}
	}
	if ws.mustWait(q, w) {
		q.waiters = append(q.waiters, w)
	} else {
		w.proceed()
	}
}

// hasUndecidedExits reports whether a message that was withdrawn before the waiter reached the awaitExits
// stage still awaits a decision.
func (w *waiter) hasUndecidedExits(q *leaderQueue) bool {
	return len(q.exits.undecided) > 0 && q.exits.undecided[0].confirmationNumber <= w.confirmationNumber
}

// mustWait advances a waiter, and reports whether it still has to wait. The queue is dispatched again
// whenever one of the awaited events occurs.
func (ws *waiters) mustWait(q *leaderQueue, w *waiter) bool {
	if w.awaitSettlements {
		w.awaitSettlements = false
		ws.awaitBarrier(q, w)
	}
	if w.awaitDispatch {
		if q.dirty || ws.l.arrivals.isAwaited(q.id) { // the dispatch is waiting for resumes or for a lease
			return true
		}
		w.awaitDispatch = false
		if st := ws.state.Queue(q.id); st != nil && !ws.l.relocations.isInTransit(q.id) {
			w.awaitBody, _ = q.dispatcher.Upcoming(st)
		}
	}
	if w.awaitMarks && !w.barrierPending {
		ws.awaitRaise(q, w)
	}
	if w.barrierPending || q.pendingReturns.isPendingUpTo(w.awaitReturnsUpTo) {
		return true
	}
	if ws.isBeingRead(q, w.awaitBody) || !q.hasReadSchedule() && !ws.l.relocations.isInTransit(q.id) || ws.l.isPurging(q) || w.awaitKeyHolders && q.dispatcher.WithholdsInherited() {
		return true
	}
	if !w.reachedExits {
		w.reachedExits, w.confirmationNumber = true, ws.l.exits.confirmationsBegun
	}
	if w.awaitExits && w.hasUndecidedExits(q) && (w.ignoreConfirmTimeout || !ws.l.policies.timedOut) {
		return true
	}
	if w.awaitHandoverCommit && ws.l.sender.HasUncommittedBegin(q.id) {
		w.awaitHandoverCommit = false
		ws.awaitBarrier(q, w)
	}
	return w.barrierPending
}

// awaitRaise makes a waiter wait for the marks that a consumer needs. A keyed queue may need several raises. The wait
// ends with the deliveries for which the consumers had credit at its start.
func (ws *waiters) awaitRaise(q *leaderQueue, w *waiter) {
	if w.deliveriesDue == 0 {
		w.deliveriesDue = q.dispatcher.Deliveries() + uint64(q.dispatcher.Demand())
	}

	w.awaitMarks = q.marks.isAwaited && q.dispatcher.Deliveries() < w.deliveriesDue
	if w.awaitMarks {
		ws.awaitBarrier(q, w)
	}
}

// isBeingRead reports whether a message, if seq is not 0, is delivered as soon as it has been read from disk.
func (ws *waiters) isBeingRead(q *leaderQueue, seq mq.Seq) bool {
	st := ws.state.Queue(q.id)
	if seq == 0 || st == nil || !q.dispatcher.CanDeliver() || q.allowance() == 0 || ws.l.relocations.isInTransit(q.id) {
		return false
	}
	next, _ := q.dispatcher.Upcoming(st)
	return next == seq && !ws.isHeadInMemory(q, st)
}

// awaitBarrier makes a waiter wait until all earlier proposals are applied.
func (ws *waiters) awaitBarrier(q *leaderQueue, w *waiter) {
	w.barrierPending = true
	ws.l.afterApplied(func() {
		w.barrierPending = false
		ws.l.markDirty(q)
	})
}

// takeReady removes and returns the first waiter of a queue whose wait is over, or nil.
func (ws *waiters) takeReady(q *leaderQueue) *waiter {
	i := slices.IndexFunc(q.waiters, func(w *waiter) bool { return !ws.mustWait(q, w) })
	if i < 0 {
		return nil
	}
	w := q.waiters[i]
	q.waiters = slices.Delete(q.waiters, i, i+1)
	return w
}

func (*waiters) forget(q *leaderQueue) {
	for _, w := range q.waiters {
		w.cancel()
	}
	q.waiters = nil
}

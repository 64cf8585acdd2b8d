package shard

import (
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
)

// Whether a queue is paused is part of its record in the metadata. A paused queue has an allowance of 0, so its
// consumers are like consumers without credit, and a basic.get finds it empty. Everything else continues.
//
// A pause, a resume or a change of the arguments is acknowledged only after its metadata index is in this group's log (see
// queue.AppendRequireView). From then on, no leader dispatches the queue, or refuses a message, by an older record.

// pauses keeps a leader from serving a queue by a record that predates its latest pause, resume or change.
type pauses struct{ featureBase }

// serve responds to a CallRequireView once the index is committed.
func (ps *pauses) serve(a peer.Request, rec *meta.Queue, index uint64) {
	if index == 0 {
		a.Fail(peer.ErrFrame)
		return
	}
	q := ps.l.ensureQueue(rec)
	ps.l.lastToken++
	token := ps.l.lastToken
	ps.l.requests.add(q.id, viewRequest, request{Request: a, key: token})
	ps.l.proposer.Propose(queue.AppendRequireView(nil, q.id, index))
	ps.l.afterApplied(func() {
		r, waiting := ps.l.requests.take(q.id, viewRequest, token)
		switch st := ps.state.Queue(q.id); {
		case !waiting:
		case st == nil || st.RequiredView() < index:
			r.TryAgain() // the queue has been deleted or moved, or the entry must be proposed again
		default:
			r.Done()
		}
		ps.l.markDirtyByID(q.id)
	})
}

// hasRequiredRecord reports whether q has, or can be given, a record that its log allows. st may be nil.
func (ps *pauses) hasRequiredRecord(q *leaderQueue, st *queue.Queue) bool {
	return st == nil || st.RequiredView() <= q.recordIndex || ps.catchUp(q, st.RequiredView())
}

// catchUp gives q a record that is at least as new as the required metadata index, and reports whether it could.
// If not, the queue is dispatched again shortly, and a leader that stays behind resigns.
//
// A lease on the View is as good as the index, because the change was acknowledged before its index was logged.
// The two differ only if the metadata were recovered from an older replica.
func (ps *pauses) catchUp(q *leaderQueue, required uint64) bool {
	v := ps.host.View()
	if v.Index() < required {
		current, ok := ps.host.Held()
		if !ok {
			ps.awaitView(q, required)
			return false
		}
		v = current.View()
	}
	q.recordIndex, q.awaitsView = required, false
	if rec := ps.residentQueue(v, q.id); rec != nil && rec != q.rec {
		ps.l.policies.applyRecord(q, rec)
	}
	return true
}

func (ps *pauses) awaitView(q *leaderQueue, required uint64) {
	if q.awaitsView {
		return
	}
	q.awaitsView = true
	ps.l.lag.resignIfBehind(required)
	ps.l.after(aheadPoll, func() {
		q.awaitsView = false
		if ps.l.stillServes(q) {
			ps.l.markDirty(q)
		}
	})
}

// isPaused reports whether the queue is paused, or may be.
func (q *leaderQueue) isPaused() bool { return q.rec.IsPaused() || q.awaitsView }

package shard

import (
	"slices"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// waiter is a request, or a deletion by the leader, that must not overtake what a client sees as
// done and the leader has not finished. It waits for each of these in turn:
type waiter struct {
	settling bool   // the commit of the settlements that have arrived
	returns  uint64 // the commit of the proposals of returns up to this one
	dispatch bool   // the dispatch that is due, and then
	reserved mq.Seq // the commit of this delivered high-water mark
	exits    bool   // the decisions on the messages that are withdrawn by then
	decided  bool   // those decisions, even if the metadata cannot be confirmed for long
	record   bool   // the commit of the handovers that these begin

	committing bool // its barrier is in flight
	deciding   bool // it has come to the exits, when confirmation.asked was asked
	asked      uint64

	proceed func()
	cancel  func() // called instead when the queue or the leadership ends
}

// postpone makes a request wait if its outcome depends on unfinished work, and reports whether it
// does. Runs with mu held.
func (s *Replica) postpone(q *ledQueue, a peer.Request, kind byte, body []byte) bool {
	var w waiter
	switch kind {
	case peer.CallStat, peer.CallPurge, peer.CallBrowse, peer.CallMove, peer.CallRemove:
		w.returns, w.exits = q.returning.proposed, true
		if kind == peer.CallStat {
			// After a deletion, a later leader could not address the queue's dead letters. An older
			// build does not say whether one follows.
			p := fields.Read(body)
			declares := p.More() && p.Bool()
			w.record, w.decided = !declares, p.More() && p.Bool()
		}
		w.settling = w.record && q.d.Leaving() > 0 // rejects may be among them
	case peer.CallBarrier: // its response comes behind the deliveries that consumers have credit for
		w.dispatch = true
	default:
		return false
	}
	if !s.waits(q, &w) {
		return false
	}
	body = slices.Clone(body)
	w.proceed, w.cancel = func() { s.serve(a, kind, q.id, new(fields.Read(body))) }, a.TryAgain
	q.waiters = append(q.waiters, &w)
	return true
}

// beforeDeletion calls proceed once every reject that has arrived for a queue is decided on, and the
// log has every handover. If the decisions are overdue it calls cancel: publishes may be waiting for
// the outcome. Runs with mu held, and so does proceed or cancel.
func (s *Replica) beforeDeletion(q *ledQueue, proceed, cancel func()) {
	w := &waiter{settling: q.d.Leaving() > 0, returns: q.returning.proposed, exits: true, record: true, cancel: cancel}
	w.proceed = func() {
		if w.undecided(q) {
			cancel()
		} else {
			proceed()
		}
	}
	if s.waits(q, w) {
		q.waiters = append(q.waiters, w)
	} else {
		w.proceed()
	}
}

// undecided reports whether a message that was withdrawn before the waiter came to the exits is not decided on.
func (w *waiter) undecided(q *ledQueue) bool {
	return len(q.exits.undecided) > 0 && q.exits.undecided[0].asked <= w.asked
}

// waits advances a waiter, and reports whether it has to go on waiting. The end of each wait
// touches the queue.
func (s *Replica) waits(q *ledQueue, w *waiter) bool {
	l := s.lead
	if w.settling {
		w.settling = false
		s.barrier(q, w)
	}
	if w.dispatch {
		if q.dirty || len(l.regroups.waits[q.id]) > 0 { // it waits for resumes, or for a lease
			return true
		}
		w.dispatch = false
		if st := s.state.Queue(q.id); st != nil && !s.between(q.id) {
			w.reserved = min(q.asked, st.Last())
		}
	}
	q.returning.refresh()
	if st := s.state.Queue(q.id); w.committing || q.returning.oldest <= w.returns || st != nil && st.HighWater() < w.reserved {
		return true
	}
	if l.purging(q) {
		return true
	}
	if !w.deciding {
		w.deciding, w.asked = true, l.confirmation.asked
	}
	if w.exits && w.undecided(q) && (w.decided || !l.confirmation.late) {
		return true
	}
	if w.record && l.courier.Unrecorded(q.id) {
		w.record = false
		s.barrier(q, w)
	}
	return w.committing
}

// barrier makes a waiter wait until all that is proposed by now is applied.
func (s *Replica) barrier(q *ledQueue, w *waiter) {
	l := s.lead
	w.committing = true
	l.proposer.add(part{own: true, applied: func() {
		w.committing = false
		l.touch(q)
		s.dispatch()
	}})
}

// serveWaiters lets the waiters of a queue proceed, in their order, whose wait is over. Runs with mu
// held, after dispatch: consumers get a message before a later request sees it.
func (s *Replica) serveWaiters(q *ledQueue) {
	for {
		i := slices.IndexFunc(q.waiters, func(w *waiter) bool { return !s.waits(q, w) })
		if i < 0 {
			return
		}
		w := q.waiters[i]
		q.waiters = slices.Delete(q.waiters, i, i+1)
		w.proceed()
	}
}

// cancelWaiters ends the waits when the queue or the leadership is gone.
func (q *ledQueue) cancelWaiters() {
	for _, w := range q.waiters {
		w.cancel()
	}
	q.waiters = nil
}

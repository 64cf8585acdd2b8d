package shard

import (
	"slices"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/mq"
	"warren/mq/schedule"
)

// Operators list, send and cancel the scheduled messages of a queue or a delayed exchange.

// scheduledShownMax is how many scheduled messages are listed at once.
const scheduledShownMax = 1000

// scheduleRequests creates leaderQueues, which schedules may not.
type scheduleRequests struct{ featureBase }

// listNextDue serves CallNextDue.
func (sr *scheduleRequests) listNextDue(a peer.Request, rec *meta.Queue, _ struct{}) {
	sr.list(a, peer.CallNextDue, rec, (*leaderQueue).nextDue)
}

// listScheduled serves CallScheduled.
func (sr *scheduleRequests) listScheduled(a peer.Request, rec *meta.Queue, id string) {
	sr.list(a, peer.CallScheduled, rec, func(q *leaderQueue) []mq.Seq {
		if id == "" {
			return q.nextDue()
		}
		return []mq.Seq{q.schedule.byID[hashID(id)].seq()}
	})
}

func (q *leaderQueue) nextDue() (seqs []mq.Seq) {
	s := q.schedule
	for _, m := range slices.Concat(s.postponed, s.due.earliest(scheduledShownMax, q.isStaleInSchedule)) {
		seqs = append(seqs, m.seq)
	}
	return seqs[:min(len(seqs), scheduledShownMax)]
}

// list responds with the messages that choose selects from a queue with a schedule. It omits those that are released meanwhile.
func (sr *scheduleRequests) list[R any](a peer.Request, call remote.Call[R, []peer.Delayed], rec *meta.Queue, choose func(*leaderQueue) []mq.Seq) {
	q := sr.l.ensureQueue(rec)

	var seqs []mq.Seq
	var listed []peer.Delayed
	sr.l.serveListing(q, a, func() bool {
		if choose != nil && !q.hasReadSchedule() {
			return false
		}
		if choose != nil && q.schedule != nil {
			seqs, choose = choose(q), nil
		}

		for ; len(seqs) > 0; seqs = seqs[1:] {
			if !q.dispatcher.IsScheduled(seqs[0]) {
				continue
			}
			if !sr.bodies.ResidentOrFetch(uint64(q.id), uint64(seqs[0])) {
				return false
			}
			listed = append(listed, sr.describe(q, seqs[0]))
		}

		a.OK(call, listed)
		return true
	})
}

func (sr *scheduleRequests) describe(q *leaderQueue, seq mq.Seq) peer.Delayed {
	r := mustExist(sr.bodies.Peek(uint64(q.id), uint64(seq)))
	c := mq.Content(r.Body)
	d := peer.Delayed{
		Seq:        seq,
		DueMs:      q.dueTimeOf(r.ExpiryMs),
		Exchange:   string(c.Exchange()),
		RoutingKey: string(c.RoutingKey()),
		BodyBytes:  uint64(len(c.Body())),
	}

	request, _ := schedule.Read(c, "")
	d.ID = request.ID
	if m := q.schedule.recurring[seq]; m != nil {
		d.DueMs, d.Recurrence = m.dueMs, m.String()
	}
	return d
}

// mayChange reports whether a request can act on a scheduled message now.
func (sr *scheduleRequests) mayChange(q *leaderQueue, seq mq.Seq) bool {
	isBusy := sr.l.relocations.isInTransit(q.id) || sr.l.isPurging(q) || q.deleting || sr.l.exits.isThrottled(q)
	isSettled := !q.awaitsSchedule() && (!q.dispatcher.IsScheduled(seq) || seq < q.schedule.committed)
	return isSettled && !isBusy
}

// send serves CallSendDelayed: it releases a message early. A recurring one gets a further occurrence. If the term ends
// before that is committed, the message waits on.
func (sr *scheduleRequests) send(a peer.Request, rec *meta.Queue, seq mq.Seq) {
	switch q := sr.l.ensureQueue(rec); {
	case !sr.mayChange(q, seq):
		a.TryAgain()
	case !q.dispatcher.IsScheduled(seq):
		a.OK(peer.CallSendDelayed, false)
	case q.schedule.recurring[seq] == nil:
		q.dispatcher.Withdraw(seq)
		sr.l.schedules.release(q, []mq.Seq{seq})
		a.OK(peer.CallSendDelayed, true)
	case q.schedule.isCommitting, !sr.bodies.ResidentOrFetch(uint64(q.id), uint64(seq)):
		a.TryAgain()
	default:
		sr.l.schedules.recur(q, seq, sr.nowMs(), q.schedule.recurring[seq].dueMs)
		sr.l.schedules.proposeChanges(q)
		a.OK(peer.CallSendDelayed, true)
	}
}

// cancel serves CallCancelDelayed, and responds after the removal is committed. A repeated request
// gets the response that the message is not waiting.
func (sr *scheduleRequests) cancel(a peer.Request, rec *meta.Queue, cancel peer.CancelDelayed) {
	switch q := sr.l.ensureQueue(rec); {
	case !sr.mayChange(q, cancel.Seq):
		a.TryAgain()
	case !q.dispatcher.IsScheduled(cancel.Seq):
		a.OK(peer.CallCancelDelayed, false)
	default:
		q.dispatcher.Withdraw(cancel.Seq)
		q.removeToTrash(cancel.Seq, mq.Purged, cancel.Trashing)
		sr.l.requests.add(q.id, cancelRequest, request{Request: a, key: uint64(cancel.Seq)})
		sr.l.policies.commitExits(q)
	}
}

// applySettled responds to the cancellations of the messages first..last.
func (sr *scheduleRequests) applySettled(q *leaderQueue, first, last mq.Seq) {
	settled := func(r request) bool { return first <= mq.Seq(r.key) && mq.Seq(r.key) <= last }
	sr.l.requests.respond(q.id, cancelRequest, settled, func(a peer.Request) { a.OK(peer.CallCancelDelayed, true) })
}

// listingsMax bounds a queue's requests that wait for bodies from disk.
const listingsMax = 16

// serveListing serves a request about messages that may be on disk. tryRespond either responds and returns
// true, or advances as far as it can and returns false, in which case retryListings calls it again.
func (l *leader) serveListing(q *leaderQueue, a peer.Request, tryRespond func() bool) {
	switch {
	case tryRespond():
	case len(l.requests.list(q.id, listRequest)) >= listingsMax:
		a.TryAgain()
	default:
		l.requests.add(q.id, listRequest, request{Request: a, detail: tryRespond})
	}
}

// retryListings is part of a dispatch.
func (l *leader) retryListings(q *leaderQueue) {
	l.requests.remove(q.id, listRequest, func(r request) bool { return r.detail.(func() bool)() })
}

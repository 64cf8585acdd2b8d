package shard

import (
	"warren/broker/admin/trash"
	"warren/broker/compacted"
	"warren/broker/peer"
	"warren/broker/standby"
	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/mq"
)

// Serve handles a request to this group's leader.
func (s *Replica) Serve(a peer.Request, number uint8, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil {
		a.NotLeader()
		return
	}

	if !s.leader.handlers.Serve(a, number, body) {
		a.Fail(peer.ErrFrame)
	}
	s.leader.dispatch()
}

// addHandlers lists the requests that a leader serves, each with its conditions.
func (l *leader) addHandlers() {
	t := &l.handlers

	// These have no conditions, or check their own.
	t.Add(peer.CallVerify, l.serveVerify)
	t.Add(peer.CallStored, l.dependencies.serveStored)
	t.Add(peer.CallNeed, l.dependencies.receiveNeeds)
	t.Add(standby.CallMirror, l.serveMirror)
	t.Add(trash.CallList, l.trashRequests.serveList)
	for _, call := range trash.ReportCalls {
		t.Add(call, l.trashRequests.serve)
	}

	t.Add(peer.CallBarrier, l.ofGroup(conditions{awaits: new(beforeBarrier)}, l.serveBarrier))
	t.Add(peer.CallWithdraw, l.ofGroup(conditions{}, l.serveWithdraw))
	t.Add(peer.CallArrival, l.ofGroup(conditions{}, l.transactions.serveArrival))
	t.Add(peer.CallUndelivered, l.ofGroup(conditions{}, l.undelivered.receiveArriving))
	t.Add(peer.CallStep, l.ofGroup(conditions{}, l.relocator.serveStep))
	t.Add(peer.CallListWaiting, l.ofGroup(conditions{isRead: true}, l.serveListWaiting))
	t.Add(peer.CallSift, l.ofGroup(conditions{isRead: true}, l.serveSift))
	t.Add(peer.CallDropWaiting, l.ofGroup(conditions{}, l.serveDropWaiting))

	t.Add(peer.CallAttach, l.receiveAttach)
	t.Add(peer.CallDetach, l.receiveDetach)
	t.Add(peer.CallStat, l.receiveStat)
	t.Add(peer.CallGet, l.ofQueue(conditions{}, l.deliveries.serveGet))
	t.Add(peer.CallCapacity, l.ofQueue(conditions{}, l.lengths.serveCapacity))
	t.Add(peer.CallDemand, l.ofQueue(conditions{}, l.demands.serve))
	t.Add(peer.CallRequireView, l.ofQueue(conditions{}, l.pauses.serve))
	t.Add(peer.CallPurge, l.ofQueue(conditions{awaits: new(beforePurge), isUpToDate: true}, l.servePurge))
	t.Add(peer.CallRemove, l.ofQueue(conditions{awaits: new(beforeCount), isUpToDate: true}, l.deletions.serveDelete))
	t.Add(peer.CallBrowse, l.ofQueue(conditions{awaits: new(beforeCount), isUpToDate: true, isRead: true}, l.serveBrowse))
	t.Add(peer.CallTally, l.ofQueue(conditions{awaits: new(beforeCount), isUpToDate: true, isRead: true}, l.serveBrowse))
	t.Add(peer.CallMove, l.ofQueue(conditions{awaits: new(beforeMove)}, l.serveMove))
	t.Add(peer.CallDiscard, l.ofQueue(conditions{awaits: new(beforeMove)}, l.serveMove))
	t.Add(streamlog.CallQuery, l.ofQueue(conditions{isRead: true}, l.serveStream))

	t.Add(compacted.CallRead, l.ofQueue(conditions{role: meta.RoleCompacted, isRead: true}, l.compacted.serveRead))
	t.Add(peer.CallKeyArrival, l.ofQueue(conditions{role: meta.RoleCompacted}, l.compacted.serveArrival))
	t.Add(peer.CallNextDue, l.ofQueue(conditions{role: meta.RoleDelayed}, l.scheduleRequests.listNextDue))
	t.Add(peer.CallScheduled, l.ofQueue(conditions{needsSchedule: true, isUpToDate: true}, l.scheduleRequests.listScheduled))
	t.Add(peer.CallSendDelayed, l.ofQueue(conditions{needsSchedule: true, isUpToDate: true}, l.scheduleRequests.send))
	t.Add(peer.CallCancelDelayed, l.ofQueue(conditions{needsSchedule: true, isUpToDate: true}, l.scheduleRequests.cancel))
	t.Add(peer.CallRecent, l.ofQueue(conditions{role: meta.RoleRecentHistory}, l.internalQueues.listRecent))
}

// conditions must hold before a request is served.
type conditions struct {
	awaits        *waiter   // the work on the queue that the request must not overtake; may be nil
	isRead        bool      // it changes nothing, so the leader of a passive group serves it too
	role          meta.Role // of the queue
	needsSchedule bool      // any queue that can have scheduled messages will do, whatever its role
	isUpToDate    bool      // see leader.isUpToDate
}

// ofGroup returns the handler of a request that needs no queue.
func (l *leader) ofGroup[R any](c conditions, serve func(peer.Request, R)) func(peer.Request, R) {
	return func(a peer.Request, request R) {
		l.waiters.after(a, c.awaits, func() {
			if !l.passive || l.admitPassive(a, c) {
				serve(a, request)
			}
		})
	}
}

// ofQueue returns the handler of a request for a queue that this group serves.
func (l *leader) ofQueue[R any](c conditions, serve func(peer.Request, *meta.Queue, R)) func(peer.Request, R) {
	return l.ofGroup(c, func(a peer.Request, request R) {
		if rec := l.admitQueue(a, c); rec != nil {
			serve(a, rec, request)
		}
	})
}

var errQueueDeleted = mq.Errorf(mq.NotFound, "queue was deleted")

// admitQueue returns the queue of a request that can be served now. Otherwise it responds, and returns nil.
func (l *leader) admitQueue(a peer.Request, c conditions) *meta.Queue {
	view := l.host.View()
	rec := view.QueueByID(a.Queue)
	switch {
	case rec == nil && !l.passive && meta.DeclaredAt(a.Queue) > view.Index():
		a.TryAgain() // the queue is declared, but this node has not applied the declaration yet
	case rec == nil:
		a.Fail(errQueueDeleted)
	case l.passive:
		return rec
	case l.state.IsClosed(rec.ID):
		l.closings.continueClosing(rec.ID)
		a.TryAgain() // retried until the queue has left the metadata; a declare then creates a new queue
	case !l.isServable(view, rec.ID):
		a.TryAgain() // the requester looks up the queue's group again
	case rec.Role != meta.ClientQueue && !l.log.Lease():
		a.TryAgain() // another leader may have committed later entries
	case c.needsSchedule && !rec.MayHaveScheduled(), !c.needsSchedule && rec.Role != c.role:
		a.Fail(peer.ErrFrame)
	case c.isUpToDate && !l.isUpToDate():
		a.TryAgain()
	default:
		return rec
	}
	return nil
}

// isServable reports whether a queue is in this group and not in transit. For a moved queue it first creates
// the leaderQueue, because that starts the wait for the nodes' reports.
func (l *leader) isServable(v *meta.View, id mq.QueueID) bool {
	rec := l.residentQueue(v, id)
	if rec != nil && rec.Arrived != 0 {
		l.ensureQueue(rec)
	}
	return rec != nil && !l.relocations.isInTransit(id)
}

// isUpToDate reports whether this leader knows the current messages and consumers of its queues: all nodes
// have resumed, and no other node can have committed later entries.
func (l *leader) isUpToDate() bool { return l.opened && l.log.Lease() }

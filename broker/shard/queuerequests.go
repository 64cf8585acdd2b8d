package shard

import (
	"slices"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// This file serves the requests that belong to no single feature.

func (l *leader) serveVerify(a peer.Request, _ struct{}) { peer.ServeVerify(a, l.log) }

func (l *leader) serveBarrier(a peer.Request, b peer.Barrier) {
	view := l.host.View()
	isOpen := view.QueueByID(a.Queue) != nil && !l.state.IsClosed(a.Queue)
	switch {
	case !l.opened || l.arrivedAfterView(view, a.Queue):
		a.TryAgain() // the queue's consumers are not known yet
	case b.AwaitsMove && isOpen && !l.isServable(view, a.Queue):
		a.TryAgain()
	default:
		a.Done()
	}
}

func (l *leader) serveWithdraw(a peer.Request, id uint64) {
	l.requests.retryGets(a.Queue, func(get request) bool { return get.From == a.From && get.ID == id })
	a.Done()
}

func (l *leader) receiveAttach(a peer.Request, attach peer.Attach) {
	l.consumers.pauseIfNoCredit(a.Queue, &attach.Attachment)
	l.ofQueue(conditions{}, l.consumers.serveAttach)(a, attach)
}

func (l *leader) receiveDetach(a peer.Request, detach peer.Detach) {
	l.proposer.Flush() // a worker that has left should not have its work repeated after a crash
	l.ofQueue(conditions{}, l.serveDetach)(a, detach)
}

func (l *leader) serveMove(a peer.Request, rec *meta.Queue, m peer.Move) {
	l.moves.serve(a, l.ensureQueue(rec), &m)
}

func (l *leader) receiveStat(a peer.Request, reason peer.StatReason) {
	// Once a queue is deleted, a later leader cannot determine where its dead letters go, so their handovers must be
	// committed first.
	w := beforeCount
	w.awaitHandoverCommit, w.ignoreConfirmTimeout = !reason.Declares, reason.Deletes
	l.ofQueue(conditions{awaits: &w, isRead: true}, l.serveStat)(a, reason)
}

func (l *leader) serveStat(a peer.Request, rec *meta.Queue, reason peer.StatReason) {
	if q := l.queues[rec.ID]; q != nil && q.deleting {
		a.TryAgain() // retried until the queue is deleted; a declare then creates a new queue
		return
	}

	if reason.Declares && !l.passive { // a declare counts as use of the queue, even if the request must be retried
		q := l.ensureQueue(rec)
		if !reason.IsPassive {
			q.use.consumerEnded, q.use.retryPending = false, false // the client regards the queue as new, so no pending auto-deletion may proceed
			if q.dispatcher.Consumers() == 0 {
				q.use.lastUse = useDeclare
			}
		}
		l.queueTTL.restart(q)
		if !l.admitDeclare(a, q, reason.IsPassive) {
			a.TryAgain() // retried until the queue has moved or is deleted
			return
		}
	}
	if !l.isUpToDate() {
		a.TryAgain()
		return
	}

	st := l.queueCounts(rec.ID)
	if l.streams != nil { // done only here, because statistics must not count a stream's length as a backlog
		stats := l.streams.Stats(rec.ID)
		st.Ready = stats.MessagesFrom(0)
	}
	if reason.Deletes && !l.passive {
		l.deletions.prepareUnconditional(a, rec, st)
	} else {
		a.OK(peer.CallStat, st)
	}
}

// servePurge proposes the removal of all present messages that are not checked out.
func (l *leader) servePurge(a peer.Request, rec *meta.Queue, trashing *queue.Trashing) {
	st := l.state.Queue(rec.ID)
	if st == nil || st.Count() == 0 { // safe without an entry: this leader is up to date, and so has every confirmed message
		a.OK(peer.CallPurge, 0)
		return
	}

	l.lastToken++
	q := l.ensureQueue(rec)
	q.lastPurgeToken = l.lastToken
	l.requests.add(q.id, purgeRequest, request{Request: a, key: q.lastPurgeToken})
	held := q.dispatcher.HeldSeqsFunc(func(seq mq.Seq) bool {
		h, _ := st.Handover(seq)
		return h.Address == nil
	})
	l.proposer.Propose(queue.AppendPurgeReady(l.keeping.appendTrash(nil, q.id, trashing), q.id, st.Last(), held, l.lastToken))
}

// isPurging reports whether a purge of a queue is proposed and not committed. During that time no message may
// be checked out or withdrawn, because the purge keeps only the messages that were checked out when it was
// proposed.
func (l *leader) isPurging(q *leaderQueue) bool {
	return slices.ContainsFunc(l.requests.list(q.id, purgeRequest), func(r request) bool { return r.key == q.lastPurgeToken })
}
